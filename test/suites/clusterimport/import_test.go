//go:build cluster

package clusterimport

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/test/fleet"
	"github.com/tripod-cluster/tripod/test/harness/plane"
	"github.com/tripod-cluster/tripod/test/harness/testbed"
)

// prelude starts the scripts on the host.
const prelude = `cd /root; old() { kubectl --kubeconfig old.yaml "$@"; }; helm() { /root/helm -n shop "$@"; }
`

// blockingWebhook has no Service, so it stalls an import at the first ConfigMap of the release.
const blockingWebhook = `
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingWebhookConfiguration
metadata: {name: blocking}
webhooks:
- name: blocking.example.com
  admissionReviewVersions: [v1]
  sideEffects: None
  clientConfig: {service: {namespace: default, name: missing}}
  objectSelector: {matchLabels: {app.kubernetes.io/managed-by: Helm}}
  rules: [{apiGroups: [""], apiVersions: [v1], operations: [CREATE], resources: [configmaps]}]
`

type migration struct {
	bed  *testbed.Testbed
	host testbed.Host
	// address is the application's load balancer address in both clusters.
	address string
}

func TestImport(t *testing.T) {
	testbed.Must(t, plane.BuildUpstream())
	bed := testbed.New(t, testbed.Spec{Name: "import", Peers: 1, Images: []string{"nginx"}})
	m := migration{bed, bed.Host(1), bed.Fleet.Net + ".207"}
	m.createOldCluster(t)
	for _, step := range []struct {
		name string
		run  func(*testing.T)
	}{{"import", m.importObjects}, {"hold", m.checkHold}, {"move", m.move}, {"upgrade", m.upgrade}, {"repeat", m.repeatAfterStart}, {"restore", m.restoreOneObject}} {
		if !t.Run(step.name, step.run) {
			t.Log(m.host.Try("cat /root/import.log || true; kubectl -n shop get all,pvc,events -o wide"))
			return
		}
	}
}

func (m migration) run(t *testing.T, script string, texts ...string) string {
	t.Helper()
	return m.host.Run(t, prelude+script, texts...)
}

func (m migration) expect(t *testing.T, script, want string) {
	t.Helper()
	if got := m.run(t, script); got != want {
		t.Errorf("%s: got %q, want %q", script, got, want)
	}
}

// documented returns the page's shell block that contains a text, with pairs of placeholders and values replaced.
func documented(t *testing.T, text string, replacements ...string) string {
	t.Helper()
	page, err := os.ReadFile(filepath.Join(fleet.Top(), "docs/install/migration.md"))
	testbed.Must(t, err)
	for _, rest := range strings.Split(string(page), "```sh\n")[1:] {
		if block, _, _ := strings.Cut(rest, "```"); strings.Contains(block, text) {
			return strings.NewReplacer(replacements...).Replace(strings.TrimSpace(block))
		}
	}
	t.Fatalf("the page has no command with %q", text)
	return ""
}

func (m migration) createOldCluster(t *testing.T) {
	if m.bed.Reused {
		m.run(t, "kubectl delete --ignore-not-found validatingwebhookconfiguration/blocking namespace/shop crd/catalogs.example.com priorityclass/shop clusterrole/node-reader clusterrolebinding/node-reader storageclass/local-path")
	}
	m.bed.Local(t, `go build -ldflags '-s -w' -o "$2" helm.sh/helm/v4/cmd/helm && cp -r "$2" test/suites/clusterimport/testdata/* "$1"`, m.bed.Files, testbed.BuildPath("bin", "helm"))
	old := plane.UpstreamOnSwitch(t, m.bed.Fleet, m.bed.Cluster().Gateway())
	m.host.CopyFile(t, old.Kubeconfig(), "/root/old.yaml")
	m.run(t, `install /srv/files/helm /root/helm
		install -d -o 1234 -g 2345 -m 2755 /var/lib/old-data
		echo 42 orders >/var/lib/old-data/index.html
		chown 1234:2345 /var/lib/old-data/index.html; chmod 604 /var/lib/old-data/index.html
		python3 -c 'import os; os.setxattr("/var/lib/old-data/index.html", "trusted.origin", b"old")'
		old apply -f /srv/files/site.yaml
		helm --kubeconfig old.yaml install shop /srv/files/chart --create-namespace
		old -n shop patch service web --subresource status --type merge -p '{"status":{"loadBalancer":{"ingress":[{"ip":"`+m.address+`"}]}}}'
		old -n shop patch catalog main --subresource status --type merge -p '{"status":{"phase":"Loaded"}}'
		uid=$(old -n shop get catalog main -o jsonpath={.metadata.uid})
		old -n shop create secret generic login --from-literal=password=old
		old -n shop patch secret login -p '{"metadata":{"ownerReferences":[{"apiVersion":"example.com/v1","kind":"Catalog","name":"main","uid":"'$uid'"}]}}'`)
	m.host.Await(t, prelude+"old -n shop get pvc/data-db-0 pod/db-0", "Bound")
	// Without a metrics API, this is the autoscaler's last change of status.
	m.host.Await(t, prelude+"old -n shop get hpa db -o yaml", "FailedGetResourceMetric")
	m.host.Await(t, "kubectl get storageclass local")
	m.run(t, documented(t, "before.txt"))
}

// oldVersions lists the resource version of every object in the old cluster, except those that change by themselves.
func (m migration) oldVersions(t *testing.T) []string {
	return strings.Fields(m.run(t, `kinds=$(old api-resources --verbs=list,create -o name | grep -Ev '^(events|leases)' | paste -sd,)
		old get "$kinds" -A -o jsonpath='{range .items[*]}{.kind}/{.metadata.namespace}/{.metadata.name}@{.metadata.resourceVersion} {end}'`))
}

func compareVersions(before, after []string) error {
	changed := slices.DeleteFunc(slices.Concat(before, after), func(v string) bool { return slices.Contains(before, v) && slices.Contains(after, v) })
	if len(changed) > 0 || len(after) == 0 {
		return fmt.Errorf("got the changes %q among %d objects of the old cluster, want none", changed, len(after))
	}
	return nil
}

func (m migration) importObjects(t *testing.T) {
	var before []string
	testbed.Await(t, "the old cluster's controllers to settle", func() error {
		previous := before
		before = m.oldVersions(t)
		return compareVersions(previous, before)
	})
	t.Log(m.run(t, documented(t, "--dry-run"), "hold     statefulset.apps/db", "tripod.local/report:1", "local-path gets new volumes from local",
		"shop/data-db-0 from /var/lib/old-data", "controld dns stub set corp.example.com 198.51.100.53"))
	report, err := testbed.Decode[struct{ MissingImages []string }](m.host, prelude+documented(t, "--dry-run")+" -o json")
	if err != nil || !slices.Contains(report.MissingImages, "tripod.local/report:1") {
		t.Errorf("got the JSON report %+v, %v, want the CronJob's image in it", report, err)
	}
	m.host.ExpectFailure(t, "controld import --kubeconfig /root/old.yaml", "--yes")
	m.host.ExpectFailure(t, "kubectl get namespace shop", "NotFound")

	m.bed.Apply(t, "", blockingWebhook)
	m.run(t, ": >import.log; "+documented(t, "old.yaml --yes")+` >>import.log 2>&1 &
		for i in $(seq 100); do if grep -q '^retrying configmap' import.log; then break; fi; sleep 1; done
		kill -KILL $!; cat import.log`, "retrying configmap/settings")
	m.host.ExpectFailure(t, "controld import start --yes", "incomplete")
	m.run(t, "kubectl delete validatingwebhookconfiguration blocking")
	m.run(t, documented(t, "old.yaml --yes"))
	testbed.Must(t, compareVersions(before, m.oldVersions(t)))
}

func (m migration) checkHold(t *testing.T) {
	m.host.Kill(t)
	m.host.Start(t)
	m.bed.AwaitHealthy(t)
	m.host.Await(t, "controld status || true", "have not been started", "shop")
	m.expect(t, "kubectl -n shop get pods,statefulsets,daemonsets,hpa,jobs,cronjobs,services,catalogs -o name", "")
	m.host.ExpectFailure(t, "kubectl -n shop run early --image tripod.local/nginx:1", "controld import start")
	m.host.ExpectFailure(t, "kubectl -n shop create service loadbalancer early --tcp 80", "controld import start")
	m.run(t, "kubectl -n shop create service clusterip internal --tcp 80 --dry-run=server")
	m.host.ExpectFailure(t, documented(t, "import start"), "shop/data-db-0")
	m.host.ExpectFailure(t, documented(t, "import start")+" --empty-volumes", "--skip-final-import")
}

func (m migration) move(t *testing.T) {
	pod := m.host.Await(t, prelude+"old -n shop get pods -l job-name=schema -o name", "pod/")
	m.run(t, "old -n shop patch "+pod+` --subresource status -p '{"status":{"phase":"Succeeded"}}'`)
	m.host.Await(t, prelude+"old -n shop get job schema", "Complete")
	m.run(t, `old -n shop patch secret login -p '{"stringData":{"password":"final"}}'`)
	m.run(t, documented(t, "--replicas=0"))
	m.run(t, documented(t, "patch service"), "update   secret/login")
	m.run(t, documented(t, "OLD_PATH", "OLD_PATH", "/var/lib/old-data"))
	volume := m.run(t, documented(t, "import mount", "server3", m.host.Name()))
	m.run(t, documented(t, "findmnt", "VOLUME", volume))
	m.run(t, documented(t, "import start"))
	m.awaitData(t)
	m.expect(t, `cd "$(findmnt -rno TARGET | grep -m1 `+volume+`)"; stat -c %u:%g:%a . index.html`, "1234:2345:2755\n1234:2345:604")
	m.expect(t, `cd "$(findmnt -rno TARGET | grep -m1 `+volume+`)"
		python3 -c 'import os; print(os.getxattr("index.html", "trusted.origin").decode())'`, "old")
	m.expect(t, "kubectl -n shop get secret login -o jsonpath='{.metadata.ownerReferences[*].uid}'", m.run(t, "kubectl -n shop get catalog main -o jsonpath={.metadata.uid}"))
	m.expect(t, "kubectl -n shop get catalog main -o jsonpath={.status.phase}", "Loaded")
	m.expect(t, "kubectl -n shop get cronjob report -o jsonpath={.spec.suspend}", "false")
	m.expect(t, "kubectl -n shop get secret login -o jsonpath={.data.password} | base64 -d", "final")
	m.host.AwaitEqual(t, "kubectl -n shop get daemonset agent -o jsonpath={.status.numberReady}", "1")
	m.host.AwaitEqual(t, "kubectl -n shop get hpa db -o jsonpath='{.spec.metrics[0].resource.name} {.status.currentReplicas}'", "memory 1")
	m.expect(t, "kubectl auth can-i list nodes --as system:serviceaccount:shop:shop", "yes")
}

func (m migration) awaitData(t *testing.T) {
	t.Helper()
	m.host.Await(t, "wget -nv -T 5 -t 1 -O - http://"+m.address, "42 orders")
}

func (m migration) upgrade(t *testing.T) {
	m.host.CopyFile(t, m.bed.Kubeconfig(), "/root/new.yaml")
	m.run(t, "helm --kubeconfig new.yaml upgrade shop /srv/files/chart --set edition=second", "REVISION: 2")
	m.host.Await(t, "kubectl -n shop get pods -l edition=second", "Running")
	m.awaitData(t)
	m.run(t, "kubectl -n shop get job schema", "Complete")
	m.expect(t, "kubectl -n shop get pods -l app!=agent -o name", "pod/db-0")
}

func (m migration) repeatAfterStart(t *testing.T) {
	const state = "kubectl -n shop get pods,statefulsets,cronjobs,configmaps,pvc -o jsonpath='{range .items[*]}{.metadata.uid} {.metadata.generation} {.data.edition} {end}'"
	m.run(t, "kubectl -n shop delete cronjob report")
	before := m.run(t, state)
	m.run(t, documented(t, "old.yaml --yes"), "it has been started")
	m.run(t, "controld import start --yes", "Nothing is waiting")
	m.expect(t, state, before)
	m.expect(t, "kubectl -n kube-system get secrets --field-selector type=tripod.dev/import -o name", "")
	m.awaitData(t)
}

func (m migration) restoreOneObject(t *testing.T) {
	m.run(t, "rm -f moved.db; controld snapshot save /root/moved.db; kubectl -n shop delete configmap/settings secret/login")
	m.run(t, "controld snapshot diff /root/moved.db", "changed  namespace/shop")
	m.run(t, "controld snapshot restore /root/moved.db -n shop --include cm/settings --yes")
	m.expect(t, "kubectl -n shop get configmap/settings secret/login --ignore-not-found -o name", "configmap/settings")
}
