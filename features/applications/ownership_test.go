package applications

import (
	"encoding/json"
	"errors"
	"os"
	"strings"
	"testing"

	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

func namespace(labels string) string {
	return "{apiVersion: v1, kind: Namespace, metadata: {name: shop" + strings.TrimSuffix(", labels: {"+labels+"}", ", labels: {}") + "}}"
}

func withApplicationAnnotation(manifest, application string) string {
	return strings.Replace(manifest, "metadata: {", "metadata: {annotations: {"+Annotation+": "+application+"}, ", 1)
}

func TestApplier_SharedNamespaceKeepsLabels(t *testing.T) {
	withTestCluster(t, func(c *testCluster) {
		c.install("db.yaml", namespace("enforce: restricted"))
		c.install("shop.yaml", namespace(""))
		c.wantField("Namespace/shop", "metadata.labels.enforce", "restricted")
		c.install("other.yaml", namespace("enforce: privileged"))
		c.wantState("other", Failing, "make the values agree")
		c.uninstall("other.yaml")
		c.uninstall("db.yaml")
		c.install("shop.yaml", namespace(""))
		c.wantField("Namespace/shop", "metadata.labels.enforce", "restricted")
	})
}

func TestApplier_ExtendsUnmanagedNamespaceAndServiceAccount(t *testing.T) {
	withTestCluster(t, func(c *testCluster) {
		const account = "{apiVersion: v1, kind: ServiceAccount, metadata: {name: default}"
		c.applyAs("kubectl", namespace("team: a"), false)
		c.applyAs("controller", account+"}", false)
		c.install("shop.yaml", namespace("enforce: restricted"), account+", automountServiceAccountToken: false}")
		c.wantState("shop", Applied, "")
		c.wantField("Namespace/shop", "metadata.labels", "map[enforce:restricted team:a]")
		c.uninstall("shop.yaml")
		c.wantHistory("")
	})
}

func TestApplier_RefusesToOverwriteUnmanagedObject(t *testing.T) {
	withTestCluster(t, func(c *testCluster) {
		c.applyAs("helm", configMap("db", "password: theirs"), false)
		c.install("trial.yaml", configMap("new", ""), configMap("db", "password: trial"))
		c.wantState("trial", Failing, "kubectl annotate configmap db -n default tripod.dev/application=trial")
		c.uninstall("trial.yaml")
		c.wantField("ConfigMap/db", "data.password", "theirs")
		c.wantHistory("")

		c.install("trial.yaml", configMap("db", "password: trial"))
		c.applyAs("kubectl", withApplicationAnnotation(configMap("db", ""), "trial"), false)
		c.settle()
		c.wantField("ConfigMap/db", "data.password", "trial")
	})
}

func TestApplier_KeepsObjectThatOthersRecreated(t *testing.T) {
	withTestCluster(t, func(c *testCluster) {
		c.install("shop.yaml", configMap("db", ""))
		c.applyAs("kubectl", withApplicationAnnotation(configMap("db", "by: hand"), "shop"), true)
		c.uninstall("shop.yaml")
		c.wantField("ConfigMap/db", "data.by", "hand")
		c.wantState("shop", "", "")
	})
}

func TestApplier_ObjectOfTwoApplicationsReverts(t *testing.T) {
	withTestCluster(t, func(c *testCluster) {
		c.install("a.yaml", configMap("x", "v: a"))
		c.install("b.yaml", configMap("x", "v: b, extra: b"))
		c.wantState("a", Applied, "is in each of a, b")
		c.uninstall("b.yaml")
		c.wantField("ConfigMap/x", "data", "map[v:a]")
		c.uninstall("a.yaml")
		c.wantHistory("+ConfigMap/x -ConfigMap/x")
	})
}

func TestApplier_TerminatingObjectIsNotApplied(t *testing.T) {
	withTestCluster(t, func(c *testCluster) {
		c.install("shop.yaml", configMap("a", ""))
		c.mu.Lock()
		c.objects["ConfigMap/a"].SetDeletionTimestamp(new(metav1.Now()))
		c.mu.Unlock()
		c.install("shop.yaml", configMap("a", ""))
		c.wantState("shop", Failing, "being deleted")
	})
}

func TestApplier_JobIsReplacedOnlyByValidOne(t *testing.T) {
	withTestCluster(t, func(c *testCluster) {
		for _, step := range [][2]string{{"one", "+Job/j"}, {"two", "-Job/j +Job/j"}, {"invalid", ""}} {
			c.install("shop.yaml", "{apiVersion: batch/v1, kind: Job, metadata: {name: j}, spec: {template: "+step[0]+"}}")
			c.wantHistory(step[1])
		}
	})
}

func TestApplier_MergesDuplicateEnvVars(t *testing.T) {
	withTestCluster(t, func(c *testCluster) {
		c.install("shop.yaml", `{apiVersion: v1, kind: Pod, metadata: {name: p}, spec: {containers: [{env: [
			{name: A, value: first}, {name: PATH, value: /bin}, {name: B, value: "$$(A)"}, {name: A, value: last}, {name: PATH, value: "$(PATH):/opt"}]}]}}`)
		c.wantField("Pod/p", "spec.containers", "[map[env:[map[name:PATH_SHADOWED_1 value:/bin] map[name:B value:$$(A)] map[name:A value:last] map[name:PATH value:$(PATH_SHADOWED_1):/opt]]]]")
	})
}

func TestApplier_MergesDuplicatesInPodSpecLists(t *testing.T) {
	withTestCluster(t, func(c *testCluster) {
		c.install("shop.yaml", `{apiVersion: v1, kind: Pod, metadata: {name: p}, spec: {imagePullSecrets: [{name: a}, {name: b}, {name: a}],
			hostAliases: [{ip: 192.0.2.1, hostnames: [a]}, {ip: 192.0.2.1, hostnames: [b]}],
			containers: [{ports: [{containerPort: 53}, {containerPort: 53, protocol: UDP}, {containerPort: 53}]}]}}`)
		c.wantField("Pod/p", "spec.imagePullSecrets", "[map[name:a] map[name:b]]")
		c.wantField("Pod/p", "spec.hostAliases", "[map[hostnames:[a b] ip:192.0.2.1]]")
		c.wantField("Pod/p", "spec.containers", "[map[ports:[map[containerPort:53] map[containerPort:53 protocol:UDP]]]]")
	})
}

func TestApplier_NamespaceDeclaredTwiceKeepsLabels(t *testing.T) {
	withTestCluster(t, func(c *testCluster) {
		c.install("shop.yaml", namespace("enforce: restricted"), namespace(""))
		c.wantField("Namespace/shop", "metadata.labels.enforce", "restricted")
	})
}

// installFormat1 leaves the file, record and objects of an application as the release with format 1 did.
func (c *testCluster) installFormat1(name string, documents ...string) {
	c.Helper()
	c.writeManifestFile(name+".yaml", documents...)
	entries, err := scanDirectory(c.watcher.Dir)
	must(c.T, errors.Join(err, os.WriteFile(c.manifestPath(".told"), nil, 0o600)))
	text := strings.Join(documents, "\n---\n")
	objects, err := Parse([]byte(text))
	must(c.T, err)
	var refs []Ref
	for i, o := range objects {
		refs = append(refs, refOf(o))
		c.applyAs("tripod-applications", withApplicationAnnotation(documents[i], name), false)
	}
	stamp := entries[name].fileMetadataHash
	record, err := json.Marshal(map[string]any{"name": name, "stamp": stamp, "applied": stamp, "holders": map[string]string{"1": stamp}, "objects": refs})
	must(c.T, err)
	manifests, err := compress([]byte(text))
	must(c.T, err)
	_, err = c.kube.CoreV1().Secrets(metav1.NamespaceSystem).Create(c.Context(), &v1.Secret{ObjectMeta: metav1.ObjectMeta{Name: "application-" + name},
		Type: "tripod.dev/application", Data: map[string][]byte{"record": record, "manifests": manifests}}, metav1.CreateOptions{})
	must(c.T, err)
}

func TestApplier_Format1Migrates(t *testing.T) {
	withTestCluster(t, func(c *testCluster) {
		c.installFormat1("db", namespace("enforce: restricted, old: label"), configMap("a", "stays: x, goes: x"), configMap("b", ""), configMap("copied", ""))
		c.installFormat1("gone", configMap("gone", ""))
		c.applyAs("kubectl", withApplicationAnnotation(configMap("copied", ""), "db"), true)
		c.uninstall("gone.yaml")
		c.wantHistory("-ConfigMap/gone")
		c.wantState("db", Applied, "")

		c.install("shop.yaml", namespace(""))
		c.install("db.yaml", namespace("enforce: restricted"), configMap("a", "stays: x"))
		c.wantField("Namespace/shop", "metadata.labels", "map[enforce:restricted]")
		c.wantField("ConfigMap/a", "data", "map[stays:x]")
		c.wantHistory("-ConfigMap/b")
	})
}

func TestApplier_LaterFormatIsLeftAlone(t *testing.T) {
	withTestCluster(t, func(c *testCluster) {
		_, err := c.kube.CoreV1().Secrets(metav1.NamespaceSystem).Create(c.Context(), &v1.Secret{ObjectMeta: metav1.ObjectMeta{Name: "application-shop"},
			Type: secretType, Data: map[string][]byte{"record": []byte(`{"format": 3, "stamp": "x"}`)}}, metav1.CreateOptions{})
		must(c.T, err)
		c.install("shop.yaml", configMap("a", ""))
		c.wantState("shop", Broken, "format 3")
		c.wantHistory("")
	})
}

// A namespace restore creates objects with new UIDs and with their old field managers.
func TestApplier_PrunesRestoredObject(t *testing.T) {
	withTestCluster(t, func(c *testCluster) {
		c.install("shop.yaml", configMap("a", ""))
		c.mu.Lock()
		c.objects["ConfigMap/a"].SetUID("restored")
		c.mu.Unlock()
		c.uninstall("shop.yaml")
		c.wantHistory("+ConfigMap/a -ConfigMap/a")
	})
}
