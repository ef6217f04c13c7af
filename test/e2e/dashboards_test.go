package e2e

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"
)

// charted has all that a dashboard shows of a pod: a limit, a network, and a claim that it writes to.
const charted = `
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: data}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 300Mi}}}
---
apiVersion: v1
kind: Pod
metadata: {name: writer, labels: {app: writer}}
spec:
  terminationGracePeriodSeconds: 0
  containers:
  - name: main
    image: tripod.local/client:1
    command: [sh, -c, "dd if=/dev/zero of=/scratch/f bs=64k count=4 oflag=direct; dd if=/scratch/f of=/data/f bs=64k iflag=direct; sleep 1000"]
    resources: {limits: {cpu: 100m, memory: 64Mi}}
    volumeMounts: [{name: data, mountPath: /data}, {name: scratch, mountPath: /scratch}]
  volumes: [{name: data, persistentVolumeClaim: {claimName: data}}, {name: scratch, emptyDir: {}}]
`

// TestDashboardsFindTheirSeries has the series that the dashboards, rules and alerts of kube-prometheus (4d719f1d, with
// kubernetes-mixin aa38e2bf) take from a kubelet, each with the labels that it is selected or joined by. Left out are two
// that count faults, and are there after the first (kubelet_evictions, kubelet_runtime_operations_errors_total), and two that
// kubelet 1.37 has no more (storage_operation_errors_total, kubelet_node_config_error). The four of disk I/O are not
// there on hosts with cgroup v1; test/guesthost looks at one of them on v2.
func TestDashboardsFindTheirSeries(t *testing.T) {
	ns := namespace(t)
	manifest(t, ns, charted)
	pod := waitReady(t, ns, "app=writer", 1)[0]
	ofPod := `namespace="` + ns + `" pod="writer" `
	for path, wants := range map[string][]struct{ prefix, names, labels string }{
		"/metrics/cadvisor": {
			{"container_", "cpu_cfs_periods_total cpu_cfs_throttled_periods_total cpu_usage_seconds_total memory_cache memory_rss memory_swap memory_working_set_bytes", ofPod + `container="main" image="[^"]+"`},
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

// hasSeries says whether a page has a series of that name whose labels match all of the patterns.
func hasSeries(page, name string, labels []string) bool {
	found := regexp.MustCompile(`(?m)^`+name+`[{ ].*`).FindAllString(page, -1)
	for _, l := range labels {
		matches := regexp.MustCompile(`[{,]` + l).MatchString
		found = slices.DeleteFunc(found, func(line string) bool { return !matches(line) })
	}
	return len(found) > 0
}
