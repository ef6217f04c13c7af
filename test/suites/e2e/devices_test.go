//go:build cluster

package e2e

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"k8s.io/utils/cpuset"
)

// samplePlugin is Kubernetes' own sample of a device plugin. It has two devices, and mounts /tmp/ID for each.
const samplePlugin = `
apiVersion: v1
kind: Pod
metadata: {name: plugin}
spec:
  nodeName: HOST
  terminationGracePeriodSeconds: 1
  containers:
  - name: c
    image: tripod.local/sample-device-plugin:1
    volumeMounts: [{name: sockets, mountPath: /var/lib/kubelet/device-plugins}, {name: tmp, mountPath: /tmp}]
  volumes: [{name: sockets, hostPath: {path: /var/lib/kubelet/device-plugins}}, {name: tmp, hostPath: {path: /tmp}}]
`

// podWithLimits is a pod that the scheduler has to find room for on a node.
func podWithLimits(node, name, limits string) string {
	return fmt.Sprintf(`
apiVersion: v1
kind: Pod
metadata: {name: %s, labels: {app: %[1]s}}
spec:
  nodeSelector: {kubernetes.io/hostname: %s}
  terminationGracePeriodSeconds: 0
  containers:
  - {name: c, image: "tripod.local/client:1", command: [sleep, "100000"], resources: {limits: {%s}}}
`, name, node, limits)
}

// waitForOutput waits until the output of a kubectl command contains want.
func waitForOutput(t *testing.T, want string, args ...string) {
	t.Helper()
	eventually(t, 3*time.Minute, fmt.Sprintf("kubectl %s prints %q", strings.Join(args, " "), want), func() error {
		out, err := tryKubectl(args...)
		if err == nil && !strings.Contains(out, want) {
			err = fmt.Errorf("got %q", out)
		}
		return err
	})
}

// A pod keeps its device across a restart of noded, and across a power cut after which the plugin starts late.
func TestDevicePlugin_AllocationSurvivesRestarts(t *testing.T) {
	enter(t, stageBeforeRestart)
	const host, device = faultHost, "example.com/resource: 1"
	ns, node := privilegedNamespace(t), cluster.Host(host)
	t.Cleanup(func() { _, _ = tryIn(host, "rm -rf /tmp/Dev-1 /tmp/Dev-2") })
	plugin := strings.ReplaceAll(samplePlugin, "HOST", node)
	offers := func(want string) {
		t.Helper()
		waitForOutput(t, want, "get", "node", node, "-o", `jsonpath={.status.allocatable.example\.com/resource} of {.status.capacity.example\.com/resource}`)
	}
	has := func(pod, id string) {
		t.Helper()
		waitForOutput(t, "["+id+"]", "-n", ns, "exec", pod, "--", "sh", "-c", "cd /tmp; echo [$(ls -d Dev-*)]")
		waitForOutput(t, id+" Healthy", "-n", ns, "get", "pod", pod, "-o", "jsonpath={.status.containerStatuses[0].allocatedResourcesStatus[0].resources[0]['resourceID','health']}")
	}
	apply(t, ns, plugin)
	offers("2 of 2")
	apply(t, ns, podWithLimits(node, "first", device))
	has("first", "Dev-1")

	enter(t, stageNodedRestart)
	apply(t, ns, podWithLimits(node, "second", device))
	has("second", "Dev-2")
	apply(t, ns, strings.Replace(podWithLimits(node, "third", device), "nodeSelector:", "nodeName: "+node+"\n  nodeSelector:", 1))
	waitForOutput(t, "Failed UnexpectedAdmissionError", "-n", ns, "get", "pod", "third", "-o", "jsonpath={.status.phase} {.status.reason}")

	kubectl(t, "-n", ns, "delete", "pod", "plugin", "first")
	offers("0 of 2")
	enter(t, stagePowerCut)
	waitForOutput(t, "the device plugin of example.com/resource", "-n", ns, "get", "events", "--field-selector", "involvedObject.name=second,reason=FailedAllocation", "-o", "jsonpath={.items[*].message}")
	waitForOutput(t, "Unknown", "-n", ns, "get", "pod", "second") // the latest container is still the one from before the reboot
	whole(t)
	apply(t, ns, plugin)
	has("second", "Dev-2")
	in(t, host, "test -S /var/lib/kubelet/pod-resources/kubelet.sock")
}

// A Guaranteed pod gets an exclusive CPU, which running pods lose, and has no CFS quota. The static policy is enabled
// and disabled while pods run.
func TestCPUManager_ExclusiveCPU(t *testing.T) {
	const host, file, kept = 3, "/etc/noded/noded.yaml", "/root/noded.yaml.placed"
	reserveHost(t, host)
	ns, node := namespace(t), cluster.Host(host)
	all, err := cpuset.Parse(strings.TrimSpace(in(t, host, "cat /sys/devices/system/cpu/online")))
	if err != nil || all.Size() < 2 {
		t.Fatalf("the host has CPUs %s, and needs two: %v", all, err)
	}
	own := cpuset.New(all.List()[all.Size()-1])
	rest := all.Difference(own)
	runsOn := func(pod string, cpus cpuset.CPUSet) {
		t.Helper()
		waitForOutput(t, "Cpus_allowed_list:\t"+cpus.String()+"\n", "-n", ns, "exec", pod, "--", "cat", "/proc/1/status")
	}
	quota := func(want string) {
		t.Helper()
		waitForOutput(t, "["+want+"]", "-n", ns, "exec", "own", "--", "sh", "-c",
			`cd /sys/fs/cgroup; set -- $(cat cpu.max cpu/cpu.cfs_quota_us 2>/dev/null); [ "$1" != -1 ] || set -- max; echo "[$1]"`)
	}
	apply(t, ns, podWithLimits(node, "shared", ""))
	runsOn("shared", all)

	restore := "if test -e " + kept + "; then mv " + kept + " " + file + " && systemctl restart noded; fi"
	t.Cleanup(func() { in(t, host, restore) })
	in(t, host, fmt.Sprintf(`cp -a %s %s; printf 'cpuManagerPolicy: static\nreservedSystemCPUs: "%s"\nmemoryManagerPolicy: Static\ntopologyManagerPolicy: single-numa-node\n' >>%[1]s
		sed -i 's/^  cpu: .*/  cpu: "%[4]d"/' %[1]s # capacity: the one CPU that is not reserved is not enough beside other pods' requests
		systemctl restart noded`, file, kept, rest, all.Size()+2))
	apply(t, ns, podWithLimits(node, "own", "cpu: 1, memory: 32Mi"))
	runsOn("own", own)
	runsOn("shared", rest)
	quota("max")

	kubectl(t, "-n", ns, "patch", "pod", "own", "--subresource", "resize", "-p", `{"spec": {"containers": [{"name": "c", "resources": {"requests": {"cpu": "500m"}, "limits": {"cpu": "500m"}}}]}}`)
	waitForOutput(t, "Infeasible", "-n", ns, "get", "pod", "own", "-o", `jsonpath={.status.conditions[?(@.type=="PodResizePending")].reason}`)

	in(t, host, restore)
	runsOn("own", all)
	runsOn("shared", all)
	quota("50000")
}
