//go:build cluster

package e2e

import (
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// databaseManifest is a typical chart's StatefulSet: two replicas with one PVC each and no StorageClass.
const databaseManifest = `
apiVersion: v1
kind: Service
metadata: {name: db}
spec: {clusterIP: None, selector: {app: db}, ports: [{port: 5432}]}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: db}
spec:
  serviceName: db
  replicas: 2
  selector: {matchLabels: {app: db}}
  template:
    metadata: {labels: {app: db}}
    spec:
      terminationGracePeriodSeconds: 1
      containers:
      - name: db
        image: tripod.local/client:1
        command: [sh, -c, '[ -s /data/id ] || cat /proc/sys/kernel/random/uuid >/data/id; sync; exec sleep 1000000']
        readinessProbe: {exec: {command: [test, -s, /data/id]}, periodSeconds: 1}
        volumeMounts: [{name: data, mountPath: /data}]
  volumeClaimTemplates:
  - metadata: {name: data}
    spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
`

// databaseManifestOnHost is the database with all its pods on host i.
func databaseManifestOnHost(i int) string {
	const line = "      terminationGracePeriodSeconds: 1\n"
	return strings.Replace(databaseManifest, line, line+"      nodeSelector: {kubernetes.io/hostname: "+cluster.Host(i)+"}\n", 1)
}

// TestStatefulSet_DataSurvivesDisruptions deletes a pod, restarts noded, cuts the host's power and moves noded's state
// directory.
func TestStatefulSet_DataSurvivesDisruptions(t *testing.T) {
	enter(t, stageBeforeRestart)
	const host = faultHost
	ns := namespace(t)
	apply(t, ns, databaseManifestOnHost(host))
	waitReady(t, ns, "app=db", 2)
	// From here on, only its volume can bring a new pod to that host.
	kubectl(t, "-n", ns, "patch", "statefulset", "db", "-p", `{"spec":{"updateStrategy":{"type":"OnDelete","rollingUpdate":null},"template":{"spec":{"nodeSelector":null}}}}`)
	read := func(pod string) (string, error) {
		return tryKubectl("-n", ns, "exec", pod, "--", "cat", "/data/id")
	}
	ids := map[string]string{}
	for _, pod := range []string{"db-0", "db-1"} {
		id, err := read(pod)
		if err != nil || strings.TrimSpace(id) == "" {
			t.Fatalf("data of %s: %q, %v", pod, id, err)
		}
		ids[pod] = id
	}
	if ids["db-0"] == ids["db-1"] {
		t.Fatal("both replicas have one volume")
	}
	wantSameData := func(after string) {
		t.Helper()
		eventually(t, 4*time.Minute, "the data after "+after, func() error {
			for pod, id := range ids {
				if got, err := read(pod); err != nil || got != id {
					return fmt.Errorf("%s has %q, had %q: %v", pod, got, id, err)
				}
			}
			return nil
		})
	}
	kubectl(t, "-n", ns, "delete", "pod", "db-0", "--wait=true")
	wantSameData("the pod was deleted")
	enter(t, stageNodedRestart)
	wantSameData("noded's restart")

	enter(t, stagePowerCut)
	t.Cleanup(func() { whole(t) })
	whole(t)
	wantSameData("the host's power cut")

	enter(t, stageAfterPowerCut)
	t.Cleanup(func() {
		_, _ = tryIn(host, "[ -L /var/lib/noded ] || exit 0; systemctl stop noded; rm /var/lib/noded; mv /var/lib/moved /var/lib/noded; systemctl start noded")
	})
	in(t, host, "systemctl stop noded; mv /var/lib/noded /var/lib/moved; ln -s /var/lib/moved /var/lib/noded; systemctl start noded")
	kubectl(t, "-n", ns, "delete", "pod", "db-0", "--wait=true")
	wantSameData("noded's state moved behind a link")
}

// TestVolume_FullThenExpanded checks that a full volume affects only its own pod, and that it can be expanded while the
// pod writes to it.
func TestVolume_FullThenExpanded(t *testing.T) {
	parallel(t)
	ns := namespace(t)
	pod := func(name string) string {
		return fmt.Sprintf(`
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: %[1]s}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 512Mi}}}
---
apiVersion: v1
kind: Pod
metadata: {name: %[1]s, labels: {app: disk}}
spec:
  nodeSelector: {kubernetes.io/hostname: %[2]s}
  terminationGracePeriodSeconds: 1
  containers:
  - name: c
    image: tripod.local/client:1
    command: [sleep, "1000000"]
    volumeMounts: [{name: data, mountPath: /data}]
  volumes: [{name: data, persistentVolumeClaim: {claimName: %[1]s}}]
`, name, cluster.Host(1))
	}
	apply(t, ns, pod("full")+pod("other"))
	waitReady(t, ns, "app=disk", 2)
	sh := func(pod, script string) (string, error) {
		return tryKubectl("-n", ns, "exec", pod, "--", "sh", "-c", script)
	}
	if out, err := sh("full", "dd if=/dev/zero of=/data/f bs=1M count=600 conv=fsync 2>&1"); err == nil || !strings.Contains(out+err.Error(), "No space left") {
		t.Fatalf("600 MiB on a volume of 512 MiB: %q, %v", out, err)
	}
	if out, err := sh("other", "dd if=/dev/zero of=/data/f bs=1M count=64 conv=fsync 2>&1"); err != nil {
		t.Fatalf("the other pod cannot write: %q, %v", out, err)
	}
	in(t, 1, "dd if=/dev/zero of=/var/lib/noded/room bs=1M count=64 conv=fsync; rm /var/lib/noded/room")

	if out, err := sh("full", "rm /data/f; (n=0; while sleep 0.1; do n=$((n+1)); echo $n >>/data/log || echo $n >>/tmp/failed; done) >/dev/null 2>&1 &"); err != nil {
		t.Fatalf("begin to write: %q, %v", out, err)
	}
	kubectl(t, "-n", ns, "patch", "pvc", "full", "-p", `{"spec":{"resources":{"requests":{"storage":"1Gi"}}}}`)
	eventually(t, 3*time.Minute, "the volume grows", func() error {
		has := kubectl(t, "-n", ns, "get", "pvc", "full", "-o", "jsonpath={.status.capacity.storage}")
		out, err := sh("full", "df -m /data | awk 'END{print $2}'")
		if mib, _ := strconv.Atoi(strings.TrimSpace(out)); err != nil || mib < 800 || has != "1Gi" {
			return fmt.Errorf("got %s MiB, its claim %s: %v", strings.TrimSpace(out), has, err)
		}
		return nil
	})
	if out, err := sh("full", "[ ! -e /tmp/failed ] && [ -s /data/log ] && dd if=/dev/zero of=/data/f bs=1M count=700 conv=fsync 2>&1"); err != nil {
		t.Errorf("a write failed during the expansion, or the new space is unusable: %q, %v", out, err)
	}
}

// TestPVCChurn_NoLeaks creates and deletes many pods with PVCs on one host. CLAIMS sets their number; 110 is a node's
// pod limit.
func TestPVCChurn_NoLeaks(t *testing.T) {
	parallel(t)
	n := 8
	if s := os.Getenv("CLAIMS"); s != "" {
		var err error
		if n, err = strconv.Atoi(s); err != nil || n < 1 {
			t.Fatalf("CLAIMS=%s is not a positive number", s)
		}
	}
	const host = 3 // No other test of this stage has a volume there.
	// found lists the host's mounts, pod directories, staged volumes and volume images, one on a line.
	found := func() []string {
		return strings.Split(in(t, host, `cut -d' ' -f2 /proc/mounts | grep '^/var/lib/kubelet/\|^/var/lib/noded/' || :
ls /var/lib/kubelet/pods
find /var/lib/kubelet/plugins/kubernetes.io/csi/disks.tripod.dev -mindepth 1 -maxdepth 1 2>/dev/null || :
find /var/lib/noded/disks/ -type f -name disk`), "\n")
	}
	// All hosts of the fleet share the kernel's loop devices, so this host's devices are identified by the inodes of
	// their backing files.
	loops := func(inodes string) []string {
		return strings.Fields(in(t, host, `for i in `+inodes+`; do losetup -nO BACK-INO | tr -d ' ' | grep -x $i || :; done`))
	}
	ensurePodCapacity(t, host, n)
	before := found()
	for round := 1; round <= 3; round++ {
		ns := namespace(t)
		var all strings.Builder
		for i := range n {
			fmt.Fprintf(&all, `
---
apiVersion: v1
kind: Pod
metadata: {name: p%d, labels: {app: many}}
spec:
  nodeSelector: {kubernetes.io/hostname: %s}
  terminationGracePeriodSeconds: 1
  containers:
  - name: c
    image: tripod.local/client:1
    command: [sh, -c, 'echo x >/data/x; exec sleep 1000000']
    volumeMounts: [{name: data, mountPath: /data}]
  volumes: [{name: data, ephemeral: {volumeClaimTemplate: {spec: {accessModes: [ReadWriteOnce], storageClassName: e2e-small, resources: {requests: {storage: 16Mi}}}}}}]
`, i, cluster.Host(host))
		}
		apply(t, ns, `
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata: {name: e2e-small}
provisioner: disks.tripod.dev
volumeBindingMode: WaitForFirstConsumer
parameters: {pool: default, csi.storage.k8s.io/fstype: ext4}
`+all.String())
		began := time.Now()
		eventually(t, time.Duration(n)*10*time.Second+2*time.Minute, fmt.Sprintf("round %d: %d pods run", round, n), func() error {
			if got := len(readyPods(t, client(t, ""), ns, "app=many")); got != n {
				return fmt.Errorf("got %d ready pods", got)
			}
			return nil
		})
		t.Logf("round %d: %d pods ran after %v", round, n, time.Since(began).Round(time.Second))
		var inodes string
		for line := range strings.Lines(in(t, host, "find /var/lib/noded/disks/ -type f -name disk -printf '%i %p\\n'")) {
			if inode, path, _ := strings.Cut(strings.TrimSpace(line), " "); !slices.Contains(before, path) {
				inodes += " " + inode
			}
		}
		if got := len(loops(inodes)); got < n {
			t.Fatalf("%d loop devices are seen for %d volumes", got, n)
		}
		began = time.Now()
		kubectl(t, "delete", "namespace", ns, "--wait=false") // a command has less time than so many pods may need
		eventually(t, time.Duration(n)*10*time.Second+2*time.Minute, fmt.Sprintf("round %d: the namespace is gone", round), func() error {
			_, err := client(t, "").CoreV1().Namespaces().Get(t.Context(), ns, metav1.GetOptions{})
			if apierrors.IsNotFound(err) {
				return nil
			}
			return fmt.Errorf("it is there (%v)", err)
		})
		eventually(t, 2*time.Minute, fmt.Sprintf("round %d: nothing is left", round), func() error {
			left := found()
			// Other tests have pods on this host. The pods of this test no longer exist in the API.
			others, err := client(t, "").CoreV1().Pods("").List(t.Context(), metav1.ListOptions{FieldSelector: "spec.nodeName=" + cluster.Host(host)})
			if err != nil {
				return err
			}
			left = slices.DeleteFunc(left, func(path string) bool {
				return slices.Contains(before, path) || slices.ContainsFunc(others.Items, func(p corev1.Pod) bool { return strings.Contains(path, string(p.UID)) })
			})
			if attached := loops(inodes); len(left)+len(attached) > 0 {
				return fmt.Errorf("got %q and loop devices on the inodes %v, want none", left, attached)
			}
			return nil
		})
		t.Logf("round %d: nothing was left after %v", round, time.Since(began).Round(time.Second))
	}
	kubectl(t, "delete", "storageclass", "e2e-small")
}

// ensurePodCapacity drains host i if n more pods would exceed its pod limit.
func ensurePodCapacity(t *testing.T, i, n int) {
	t.Helper()
	node := cluster.Host(i)
	maxPods, err := strconv.Atoi(kubectl(t, "get", "node", node, "-o", "jsonpath={.status.allocatable.pods}"))
	if err != nil {
		t.Fatal(err)
	}
	others := func() []string {
		return strings.Fields(kubectl(t, "get", "pods", "-A", "--field-selector", "spec.nodeName="+node, "-o", `jsonpath={range .items[*]}{.metadata.name}{"\n"}{end}`))
	}
	if len(others())+n <= maxPods {
		return
	}
	kubectl(t, "drain", node, "--ignore-daemonsets", "--delete-emptydir-data", "--timeout=2m")
	defer kubectl(t, "uncordon", node)
	if still := others(); len(still)+n > maxPods {
		t.Fatalf("%s takes %d pods: there is no room for %d beside %v", node, maxPods, n, still)
	}
}
