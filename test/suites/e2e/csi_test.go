//go:build cluster

package e2e

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/test/harness/testbed"
)

// csiPod is a pod with a pre-provisioned volume of test/tools/csidriver.
const csiPod = `
apiVersion: v1
kind: PersistentVolume
metadata: {name: NS-VOL}
spec:
  capacity: {storage: 1Mi}
  accessModes: [ReadWriteOnce]
  persistentVolumeReclaimPolicy: Retain
  claimRef: {namespace: NS, name: VOL}
  csi: {driver: csi.tripod.test, volumeHandle: VOL}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: VOL}
spec:
  accessModes: [ReadWriteOnce]
  storageClassName: ""
  volumeName: NS-VOL
  resources: {requests: {storage: 1Mi}}
---
apiVersion: v1
kind: Pod
metadata: {name: VOL, labels: {app: user}}
spec:
  nodeSelector: {kubernetes.io/hostname: HOST}
  terminationGracePeriodSeconds: 0
  containers:
  - name: c
    image: tripod.local/client:1
    command: [sh, -ec, 'echo line >>/v/file; exec sleep 100000']
    volumeMounts: [{name: v, mountPath: /v}]
  volumes: [{name: v, persistentVolumeClaim: {claimName: VOL}}]
`

// TestCSI_CrashesDuringOperations kills the driver, kills noded and cuts the host's power while volumes are being
// staged, published, unpublished and expanded. No volume may be mounted twice or leaked, and no file may be lost.
func TestCSI_CrashesDuringOperations(t *testing.T) {
	parallel(t)
	const host = faultHost
	ns, node := privilegedNamespace(t), cluster.Host(host)
	fill := strings.NewReplacer("HOST", node, "NS", ns)
	t.Cleanup(func() {
		_, _ = tryKubectl("delete", "csidriver", "csi.tripod.test", "--ignore-not-found")
		_, _ = tryIn(host, "rm -rf /var/lib/csidriver")
	})
	apply(t, ns, testbed.CSIDriverOn(node))
	registered := func() error {
		out, err := tryKubectl("get", "csinode", node, "-o", "jsonpath={.spec.drivers[*].name}")
		if err == nil && !strings.Contains(out, "csi.tripod.test") {
			err = fmt.Errorf("got the drivers %q", out)
		}
		return err
	}
	eventually(t, 3*time.Minute, "the driver registers", registered)

	volumes := []string{"stage", "publish", "unpublish", "expand"}
	t.Cleanup(func() {
		for _, v := range volumes {
			_, _ = tryKubectl("delete", "pv", ns+"-"+v, "--ignore-not-found", "--wait=false")
		}
	})
	pod := func(v string) {
		apply(t, ns, strings.ReplaceAll(fill.Replace(csiPod), "VOL", v))
	}
	create := func(v string) {
		in(t, host, fmt.Sprintf(`cd /var/lib/csidriver/volumes; mkdir -p %[1]s/data; echo '{"ID":"%[1]s","Bytes":2097152}' >%[1]s/volume.json`, v))
	}
	// stuck makes the driver execute the next call of a method without responding.
	stuck := func(method string, start func()) {
		in(t, host, "echo stuck >/var/lib/csidriver/faults/"+method)
		start()
		eventually(t, 3*time.Minute, method+" is under way", func() error {
			_, err := tryIn(host, "[ ! -e /var/lib/csidriver/faults/"+method+" ]")
			return err
		})
	}
	for _, v := range volumes {
		create(v)
	}
	// round calls die while four calls to the driver are under way.
	round := func(death string, die func()) {
		began := time.Now()
		pod("unpublish")
		pod("expand")
		var uids []string
		for _, p := range waitReady(t, ns, "app=user", 2) {
			uids = append(uids, string(p.UID))
		}
		stuck("NodeStageVolume", func() { pod("stage") })
		stuck("NodePublishVolume", func() { pod("publish") })
		stuck("NodeUnpublishVolume", func() { kubectl(t, "-n", ns, "delete", "pod", "unpublish", "--wait=false") })
		stuck("NodeExpandVolume", func() {
			kubectl(t, "patch", "pv", ns+"-expand", "-p", `{"spec":{"capacity":{"storage":"2Mi"}}}`)
			kubectl(t, "-n", ns, "patch", "pvc", "expand", "--subresource=status", "-p",
				`{"status":{"capacity":{"storage":"1Mi"},"allocatedResources":{"storage":"2Mi"},"allocatedResourceStatuses":{"storage":"NodeResizePending"}}}`)
			// noded checks a PVC when its pod changes, and every 45 s. TestVolume_FullThenExpanded covers the periodic
			// check.
			eventually(t, 3*time.Minute, "noded notices the claim's new size", func() error {
				kubectl(t, "-n", ns, "annotate", "--overwrite", "pod", "expand", fmt.Sprint("changed=", time.Now().UnixNano()))
				_, err := tryIn(host, "[ ! -e /var/lib/csidriver/faults/NodeExpandVolume ]")
				return err
			})
		})
		uids = append(uids, strings.Fields(kubectl(t, "-n", ns, "get", "pods", "stage", "publish", "-o", "jsonpath={.items[*].metadata.uid}"))...)
		// ours filters the mounts and directories of this driver and these pods. Other tests have volumes on the host too.
		ours := "grep -F -e /csi.tripod.test/ -e " + strings.Join(uids, " -e ")
		if out := in(t, host, "grep kubernetes.io.csi /proc/self/mountinfo | "+ours+" || :"); !strings.Contains(out, "/csi.tripod.test/") || !strings.Contains(out, "kubernetes.io~csi") {
			t.Fatalf("got the mounts %q before the death of %s, want staged and published volumes", out, death)
		}
		t.Logf("the calls were under way after %v", time.Since(began).Round(time.Second))
		die()
		began = time.Now()
		eventually(t, 5*time.Minute, "after the death of "+death+" the pods run", func() error {
			if n := len(readyPods(t, client(t, ""), ns, "app=user")); n != 3 {
				return fmt.Errorf("got %d ready pods, want 3", n)
			}
			out, err := tryKubectl("-n", ns, "get", "pvc", "expand", "-o", "jsonpath={.status.capacity.storage}{.status.allocatedResourceStatuses}")
			if err == nil && out != "2Mi" {
				err = fmt.Errorf("got the PVC status %s, want 2Mi", out)
			}
			return err
		})
		t.Logf("the pods ran %v after the death of %s", time.Since(began).Round(time.Second), death)
		if out := in(t, host, "cut -d' ' -f5 /proc/self/mountinfo | grep kubernetes.io.csi | "+ours+" | sort | uniq -d"); out != "" {
			t.Errorf("after the death of %s these have several mounts:\n%s", death, out)
		}
		kubectl(t, "-n", ns, "delete", "pods", "-l", "app=user", "--timeout=180s")
		eventually(t, 3*time.Minute, "after the death of "+death+" nothing is left", func() error {
			out, err := tryIn(host, "{ grep kubernetes.io.csi /proc/self/mountinfo || :; find /var/lib/kubelet/pods -name kubernetes.io~csi || :; find /var/lib/kubelet/plugins/kubernetes.io/csi/csi.tripod.test -mindepth 1; } | "+ours+" || :")
			if err == nil && out != "" {
				err = fmt.Errorf("got leftovers: %s", out)
			}
			return err
		})
		if out := in(t, host, "cat /var/lib/csidriver/violations 2>/dev/null || :"); out != "" {
			t.Errorf("after the death of %s the driver complains:\n%s", death, out)
		}
		// Delete the expanded PVC, so that the next round starts with the original size.
		kubectl(t, "-n", ns, "delete", "pvc", "expand")
		kubectl(t, "delete", "pv", ns+"-expand")
	}
	round("the driver's pod", func() { in(t, host, "kill -9 $(pidof csidriver)") })
	release := reserveHost(t, host)
	round("noded", func() { in(t, host, "systemctl kill -s KILL noded") })
	release()
	enter(t, stageBeforePowerCut)
	round("the host", func() { enter(t, stagePowerCut) })
	for _, v := range volumes {
		if out := in(t, host, "sort -u /var/lib/csidriver/volumes/"+v+"/data/file"); strings.TrimSpace(out) != "line" {
			t.Errorf("volume %s: got content %q, want line", v, out)
		}
	}
}
