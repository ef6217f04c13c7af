//go:build cluster

package e2e

import (
	"fmt"
	"strings"
	"testing"
)

// The agent pod does what Velero's node agent does: it runs before the application, has kubelet's pod directory mounted
// with HostToContainer propagation, and finds each volume by UID/volumes/*/NAME.
func TestKubeletDirectory_BackupAgentAndMountOptions(t *testing.T) {
	parallel(t)
	ns, node := namespace(t), cluster.Host(1)
	apply(t, ns, fmt.Sprintf(`
apiVersion: v1
kind: Pod
metadata: {name: agent, labels: {app: agent}}
spec:
  nodeName: %s
  terminationGracePeriodSeconds: 1
  containers:
  - {name: c, image: "tripod.local/client:1", command: [sleep, "100000"], volumeMounts: [{name: pods, mountPath: /host_pods, mountPropagation: HostToContainer}]}
  volumes: [{name: pods, hostPath: {path: /var/lib/kubelet/pods}}]
`, node))
	waitReady(t, ns, "app=agent", 1)
	t.Cleanup(func() { _, _ = tryKubectl("delete", "storageclass", ns) })
	apply(t, ns, fmt.Sprintf(`
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata: {name: %[1]s}
provisioner: disks.tripod.dev
volumeBindingMode: WaitForFirstConsumer
mountOptions: [nofail, noexec, nosuid, nodev]
---
apiVersion: v1
kind: Pod
metadata: {name: app, labels: {app: app}}
spec:
  nodeSelector: {kubernetes.io/hostname: %[2]s}
  terminationGracePeriodSeconds: 1
  containers:
  - {name: c, image: "tripod.local/client:1", command: [sleep, "100000"], volumeMounts: [{name: scratch, mountPath: /scratch}, {name: data, mountPath: /data, readOnly: true}]}
  volumes:
  - {name: scratch, emptyDir: {}}
  - {name: data, ephemeral: {volumeClaimTemplate: {spec: {accessModes: [ReadWriteOnce], storageClassName: %[1]s, resources: {requests: {storage: 16Mi}}}}}}
`, ns, node))
	uid := waitReady(t, ns, "app=app", 1)[0].UID
	pv := kubectl(t, "-n", ns, "get", "pvc", "app-data", "-o", "jsonpath={.spec.volumeName}")
	sh := func(pod, script string) string {
		return strings.TrimSpace(kubectl(t, "-n", ns, "exec", pod, "--", "sh", "-ec", script))
	}
	sh("agent", fmt.Sprintf("for name in scratch %s/mount; do cd /host_pods/%s/volumes/*/$name; echo restored >file; done", pv, uid))
	if got, want := sh("app", "echo $(cat /scratch/file /data/file)"), "restored restored"; got != want {
		t.Errorf("got %q in the pod's volumes, want %q", got, want)
	}
	// Every version of runc remounts a read-only volume, and clears the flags that it is not given.
	if got, want := sh("app", "grep ' /data ' /proc/self/mounts"), "ro,nosuid,nodev,noexec"; !strings.Contains(got, want) {
		t.Errorf("got mount %q in the container, want options %s", got, want)
	}
}
