//go:build cluster

package e2e

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
)

// dashboardPod has everything that dashboards show for a pod: limits, a network and a PVC that it writes to.
const dashboardPod = `
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: data}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 300Mi}}}
---
apiVersion: v1
kind: Pod
metadata: {name: writer, labels: {app: writer}}
spec:
  nodeSelector: {kubernetes.io/hostname: HOST}
  terminationGracePeriodSeconds: 0
  containers:
  - name: main
    image: tripod.local/client:1
    command: [sh, -c, "dd if=/dev/zero of=/scratch/f bs=64k count=4 oflag=direct; dd if=/scratch/f of=/data/f bs=64k iflag=direct; sleep 1000"]
    resources: {limits: {cpu: 100m, memory: 64Mi}}
    volumeMounts: [{name: data, mountPath: /data}, {name: scratch, mountPath: /scratch}]
  volumes: [{name: data, persistentVolumeClaim: {claimName: data}}, {name: scratch, emptyDir: {}}]
`

// TestMetrics_DashboardSeries checks the kubelet series used by the dashboards, rules and alerts of kube-prometheus
// (4d719f1d, with kubernetes-mixin aa38e2bf), with the labels that they select or join on. It omits two counters that
// appear only after the first failure (kubelet_evictions, kubelet_runtime_operations_errors_total) and two series that
// kubelet 1.37 no longer has (storage_operation_errors_total, kubelet_node_config_error).
func TestMetrics_DashboardSeries(t *testing.T) {
	parallel(t)
	ns := namespace(t)
	const host = 1
	manifest(t, ns, strings.Replace(dashboardPod, "HOST", cluster.Host(host), 1))
	pod := waitReady(t, ns, "app=writer", 1)[0]
	device := generateVolumeIO(t, host, pod)
	ofPod := `namespace="` + ns + `" pod="writer" `
	for path, wants := range map[string][]struct{ prefix, names, labels string }{
		"/metrics/cadvisor": {
			{"container_", "cpu_cfs_periods_total cpu_cfs_throttled_periods_total cpu_usage_seconds_total memory_cache memory_rss memory_swap memory_working_set_bytes", ofPod + `container="main" image="[^"]+"`},
			{"container_fs_", "reads_bytes_total reads_total writes_bytes_total writes_total", ofPod + `container="main" device="` + device + `"`},
			{"container_network_", "receive_bytes_total receive_packets_total receive_packets_dropped_total transmit_bytes_total transmit_packets_total transmit_packets_dropped_total", ofPod},
		},
		"/metrics": {
			{"", "go_goroutines process_cpu_seconds_total process_resident_memory_bytes kubelet_running_pods kubelet_server_expiration_renew_errors", ""},
			{"kubelet_certificate_manager_", "client_expiration_renew_errors client_ttl_seconds server_ttl_seconds", ""},
			{"kubelet_", "pleg_relist_duration_seconds_bucket pleg_relist_interval_seconds_bucket pod_start_duration_seconds_bucket", `le="[^"]+"`},
			{"kubelet_", "cgroup_manager_duration_seconds_bucket pod_worker_duration_seconds_bucket runtime_operations_duration_seconds_bucket runtime_operations_total", `operation_type="\w+"`},
			{"kubelet_volume_stats_", "available_bytes capacity_bytes used_bytes inodes inodes_free inodes_used", `namespace="` + ns + `" persistentvolumeclaim="data"`},
			{"", "kubelet_node_name", `node="` + pod.Spec.NodeName + `"`},
			{"", "kubelet_running_containers", `container_state="running"`},
			{"", "kubernetes_build_info", `git_version="v1\.\d+\.\d+[^"]*"`},
			{"", "rest_client_requests_total", `code="2.."`},
			{"", "rest_client_request_duration_seconds_bucket", `verb="\w+"`},
			{"", "storage_operation_duration_seconds_bucket", `operation_name="volume_mount" volume_plugin="[^"]+"`},
			{"", "volume_manager_total_volumes", `state="actual_state_of_world"`},
			{"", "volume_manager_total_volumes", `state="desired_state_of_world"`},
		},
	} {
		eventually(t, 2*time.Minute, "the series of "+path, func() error {
			page, err := tryKubectl("get", "--raw", "/api/v1/nodes/"+pod.Spec.NodeName+"/proxy"+path)
			if err != nil {
				return err
			}
			var missing []string
			for _, w := range wants {
				for name := range strings.FieldsSeq(w.names) {
					if !hasSeries(page, w.prefix+name, strings.Fields(w.labels)) {
						missing = append(missing, w.prefix+name+"{"+w.labels+"}")
					}
				}
			}
			if missing != nil {
				return fmt.Errorf("there is no %s", strings.Join(missing, ", no "))
			}
			return nil
		})
	}
}

// generateVolumeIO makes the pod write to and read from its claim, and returns the claim's device. With cgroup v1, newer kernels
// count the I/O of a device only after a limit was set for it, so the container gets a limit that it never reaches.
func generateVolumeIO(t *testing.T, host int, pod corev1.Pod) (device string) {
	t.Helper()
	sh := func(script string) string {
		return kubectl(t, "-n", pod.Namespace, "exec", pod.Name, "--", "sh", "-ec", script)
	}
	var numbers string
	mount := sh(`awk '$5 == "/data" { print $3, $(NF-1) }' /proc/self/mountinfo`)
	if _, err := fmt.Sscan(mount, &numbers, &device); err != nil {
		t.Fatalf("got the mount %q, want device numbers and a device: %v", mount, err)
	}
	id := strings.TrimPrefix(pod.Status.ContainerStatuses[0].ContainerID, "containerd://")
	in(t, host, fmt.Sprintf(`[ -d /sys/fs/cgroup/blkio ] || exit 0
		cd /sys/fs/cgroup/blkio/kubepods/pod%s/%s # The pod is Guaranteed.
		echo '%s 1000000' >blkio.throttle.read_iops_device`, pod.UID, id, numbers))
	sh("dd if=/dev/zero of=/data/io bs=64k count=4 oflag=direct; dd if=/data/io of=/dev/null bs=64k iflag=direct")
	return device
}

// hasSeries says whether a page has a series of that name whose labels match all of the patterns.
func hasSeries(page, name string, labels []string) bool {
	found := regexp.MustCompile(`(?m)^`+name+`[{ ].*`).FindAllString(page, -1)
	for _, l := range labels {
		matches := regexp.MustCompile(`[{,]` + l).MatchString
		found = slices.DeleteFunc(found, func(line string) bool { return !matches(line) })
	}
	return len(found) > 0
}
