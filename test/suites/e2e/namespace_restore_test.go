//go:build cluster

package e2e

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

const restoredCRD = `
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: ledgers.restore.example.com}
spec:
  group: restore.example.com
  scope: Namespaced
  names: {plural: ledgers, kind: Ledger}
  versions:
  - {name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}}
`

const restoredObjects = `
apiVersion: v1
kind: List
items:
- {apiVersion: v1, kind: Secret, metadata: {name: login}, stringData: {password: before-the-mistake}}
- {apiVersion: v1, kind: ServiceAccount, metadata: {name: robot}}
- {apiVersion: v1, kind: Secret, type: kubernetes.io/service-account-token, metadata: {name: robot, annotations: {kubernetes.io/service-account.name: robot}}}
- {apiVersion: v1, kind: Service, metadata: {name: front}, spec: {type: LoadBalancer, selector: {app: db}, ports: [{port: 80}]}}
- {apiVersion: v1, kind: Service, metadata: {name: displaced}, spec: {type: NodePort, selector: {app: db}, ports: [{port: 80}]}}
- {apiVersion: v1, kind: ResourceQuota, metadata: {name: quota}, spec: {hard: {pods: "10", secrets: "10"}}}
- {apiVersion: networking.k8s.io/v1, kind: NetworkPolicy, metadata: {name: deny}, spec: {podSelector: {}}}
- {apiVersion: restore.example.com/v1, kind: Ledger, metadata: {name: main}, spec: {entries: 9007199254740993}}
- apiVersion: batch/v1
  kind: Job
  metadata: {name: migration}
  spec:
    template:
      spec:
        restartPolicy: Never
        terminationGracePeriodSeconds: 1
        containers: [{name: c, image: "tripod.local/client:1", command: [sleep, "1000"]}]
`

// TestNamespaceRestore_UnderWrites reverts edits in a namespace, and then deletes and restores it, while a client writes
// to another namespace. Of the database's two volumes, one is retained and one is deleted with the namespace.
func TestNamespaceRestore_UnderWrites(t *testing.T) {
	whole(t)
	ns, other := namespace(t), namespace(t)
	get := func(object, path string) string { return kubectl(t, "-n", ns, "get", object, "-o", "jsonpath="+path) }
	wantField := func(object, path, want string) {
		t.Helper()
		if got := get(object, path); got != want {
			t.Errorf("%s %s: got %q, want %q", object, path, got, want)
		}
	}
	file := "/root/" + ns + ".db"
	snapshot := func(command string, exitCode int, want ...string) {
		t.Helper()
		out := in(t, 2, fmt.Sprintf("controld snapshot %s --namespace %s %s 2>&1 && echo exit=0 || echo exit=$?", command, ns, file))
		t.Logf("controld snapshot %s:\n%s", command, out)
		for _, part := range append(want, fmt.Sprintf("exit=%d", exitCode)) {
			if !strings.Contains(out, part) {
				t.Fatalf("the output lacks %q", part)
			}
		}
	}
	applySettings := func(value string) {
		in(t, 2, fmt.Sprintf("export KUBECONFIG=/etc/controld/admin.kubeconfig; kubectl create configmap settings --from-literal=mode=%s --dry-run=client -o yaml | kubectl -n %s apply --server-side -f -", value, ns))
	}
	frontAddresses := func() string {
		kubectl(t, "-n", ns, "wait", "service/front", "--for=jsonpath={.status.loadBalancer.ingress}", "--timeout=1m")
		return get("service/front", "{.spec.clusterIP} {.spec.ports[0].nodePort} {.status.loadBalancer.ingress[0].ip}")
	}
	readData := func() string {
		return kubectl(t, "-n", ns, "exec", "db-0", "--", "cat", "/data/id") + " " + kubectl(t, "-n", ns, "exec", "db-1", "--", "cat", "/data/id")
	}

	apply(t, ns, restoredCRD)
	t.Cleanup(func() { kubectl(t, "delete", "crd", "ledgers.restore.example.com", "--wait=false") })
	apply(t, ns, databaseManifest)
	waitReady(t, ns, "app=db", 2)
	eventually(t, time.Minute, "the CRD is served", func() error { _, err := tryKubectl("get", "ledgers"); return err })
	apply(t, ns, restoredObjects)
	applySettings("old")
	kubectl(t, "-n", ns, "patch", "secret/login", "-p", `{"metadata":{"ownerReferences":[{"apiVersion":"restore.example.com/v1","kind":"Ledger","name":"main","uid":"`+get("ledger/main", "{.metadata.uid}")+`"}]}}`)
	retained, deleted := get("pvc/data-db-0", "{.spec.volumeName}"), get("pvc/data-db-1", "{.spec.volumeName}")
	kubectl(t, "patch", "pv", retained, "-p", `{"spec":{"persistentVolumeReclaimPolicy":"Retain"}}`)
	t.Cleanup(func() {
		kubectl(t, "patch", "pv", retained, "-p", `{"spec":{"persistentVolumeReclaimPolicy":"Delete"}}`)
	})
	data, password, addresses := readData(), get("secret/login", "{.data.password}"), frontAddresses()
	apply(t, ns, "apiVersion: v1\nkind: Service\nmetadata: {name: pinned}\nspec: {type: LoadBalancer, ports: [{port: 80}]}")
	kubectl(t, "-n", ns, "wait", "service/pinned", "--for=jsonpath={.status.loadBalancer.ingress}", "--timeout=1m")
	kubectl(t, "-n", ns, "patch", "service/pinned", "-p", `{"spec":{"loadBalancerIP":"`+get("service/pinned", "{.status.loadBalancer.ingress[0].ip}")+`"}}`)
	displacedIP, displacedPort := get("service/displaced", "{.spec.clusterIP}"), get("service/displaced", "{.spec.ports[0].nodePort}")
	in(t, 2, "controld snapshot save "+file)
	t.Cleanup(func() { in(t, 2, "rm -f "+file) })
	snapshot("diff", 0, "0 deleted, 0 changed, 0 added")

	applySettings("new")
	kubectl(t, "-n", ns, "create", "configmap", "newer")
	snapshot("diff", 0, `data.mode: "old" in the snapshot, "new" now`, "0 deleted, 1 changed, 1 added")
	snapshot("restore --dry-run --yes", 0, "0 to create, 1 to revert")
	snapshot("restore --yes --exclude cm/settings,secrets", 0, "0 created, 0 reverted")
	wantField("configmap/settings", "{.data.mode}", "new")
	snapshot("restore --yes", 0, "0 created, 1 reverted")
	wantField("configmap/settings", "{.data.mode}", "old")
	wantField("configmap/newer", "{.metadata.name}", "newer")

	w := startWriter(t, other, "bystander", cluster.Addr(1), cluster.Addr(3))
	kubectl(t, "delete", "namespace", ns, "--timeout=3m")
	kubectl(t, "wait", "--for=delete", "pv/"+deleted, "--timeout=2m")
	apply(t, other, fmt.Sprintf("apiVersion: v1\nkind: Service\nmetadata: {name: taker}\nspec: {type: NodePort, clusterIP: %q, ports: [{port: 80, nodePort: %s}]}", displacedIP, displacedPort))
	snapshot("restore", 1, "nothing was changed")
	snapshot("restore --dry-run --skip-trash", 0, deleted+" was deleted")
	before := w.count()
	snapshot("restore --yes", 2, "create   namespace/"+ns, "bound to its old volume "+retained, "comes out of the trash",
		displacedIP+" is no longer available", displacedPort+" is no longer available", "1 with a warning")
	during := w.count() - before
	if during == 0 {
		t.Error("no write to the other namespace was acknowledged during the restore")
	}
	_, acknowledged := w.finish(t)
	t.Logf("%d writes to the other namespace, %d of them during the restore", acknowledged, during)

	waitReady(t, ns, "app=db", 2)
	if got := readData(); got != data {
		t.Errorf("data of db-0 and db-1: got %q, want %q", got, data)
	}
	if got := frontAddresses(); got != addresses {
		t.Errorf("addresses of the Service: got %q, want %q", got, addresses)
	}
	wantField("secret/login", "{.data.password} {.metadata.ownerReferences[0].uid}", password+" "+get("ledger/main", "{.metadata.uid}"))
	wantField("ledger/main", "{.spec.entries}", "9007199254740993")
	kubectl(t, "-n", ns, "wait", "secret/robot", "--for=jsonpath={.data.token}", "--timeout=1m")
	snapshot("restore --yes", 2, "0 created, 0 reverted")
	wantField("job/migration", "{.spec.suspend}", "true")
	applySettings("later") // This conflicts unless the field managers were restored.
}
