//go:build cluster

package e2e

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

// The agent pod does what Velero's node agent does: it runs before the application, has kubelet's pod directory mounted
// with HostToContainer propagation, and finds each volume by UID/volumes/*/NAME.
func TestKubeletDirectory_BackupAgentAndMountOptions(t *testing.T) {
	parallel(t)
	ns, node := privilegedNamespace(t), cluster.Host(1)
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

// The agent pod mounts kubelet's directory without propagation, as KubeVirt's virt-handler does. The test is not parallel,
// because that pod would keep the volumes of other tests mounted.
func TestKubeletConventions(t *testing.T) {
	ns, node := privilegedNamespace(t), cluster.Host(1)
	start := func(name, volume string) string {
		apply(t, ns, fmt.Sprintf(`
apiVersion: v1
kind: Pod
metadata: {name: %[1]s, labels: {app: %[1]s}}
spec:
  nodeName: %s
  terminationGracePeriodSeconds: 1
  containers:
  - {name: c, image: "tripod.local/client:1", command: [sleep, "100000"], volumeMounts: [{name: v, mountPath: /v}]}
  volumes: [{name: v, %s}]
`, name, node, volume))
		return string(waitReady(t, ns, "app="+name, 1)[0].UID)
	}
	start("agent", "hostPath: {path: /var/lib/kubelet/pods}")
	uid := start("guest", "emptyDir: {}")
	kubectl(t, "-n", ns, "exec", "guest", "--", "touch", "/v/mark")
	kubectl(t, "-n", ns, "exec", "agent", "--", "ls", "/v/"+uid+"/volumes/kubernetes.io~empty-dir/v/mark")
	in(t, 1, "grep policyName /var/lib/kubelet/cpu_manager_state")
	eventually(t, time.Minute, "the event names the container", func() error {
		got, err := tryKubectl("-n", ns, "get", "events", "--field-selector", "reason=Started", "-o", "jsonpath={.items[*].involvedObject.fieldPath}")
		if err == nil && !strings.Contains(got, "spec.containers{c}") {
			err = fmt.Errorf("got the field paths %q", got)
		}
		return err
	})
	kubectl(t, "-n", ns, "delete", "pod", "guest", "agent")
	eventually(t, time.Minute, "the pod's directory is removed", func() error {
		_, err := tryIn(1, "! ls -AR /var/lib/kubelet/pods/"+uid)
		return err
	})
}
