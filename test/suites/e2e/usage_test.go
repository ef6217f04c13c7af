//go:build cluster

package e2e

import (
	"encoding/json"
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	statsapi "k8s.io/kubelet/pkg/apis/stats/v1alpha1"
)

// busyDeployment tries to use more CPU than its request and its limit.
const busyDeployment = `
apiVersion: apps/v1
kind: Deployment
metadata: {name: busy}
spec:
  selector: {matchLabels: {app: busy}}
  template:
    metadata: {labels: {app: busy}}
    spec:
      terminationGracePeriodSeconds: 0
      containers:
      - name: main
        image: tripod.local/client:1
        command: [sh, -c, "nc -ll -p 8080 -e true & while :; do :; done"]
        resources: {requests: {cpu: 5m}, limits: {cpu: 50m, memory: 64Mi}}
        readinessProbe: {tcpSocket: {port: 8080}, periodSeconds: 2, failureThreshold: 100}
---
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata: {name: busy}
spec:
  scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: busy}
  maxReplicas: 2
  metrics: [{type: Resource, resource: {name: cpu, target: {type: Utilization, averageUtilization: 50}}}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: viewer}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: view}
subjects: [{apiGroup: rbac.authorization.k8s.io, kind: User, name: viewer}]
`

// TestResourceMetrics_BuiltIn checks that kubectl top and an HPA work without metrics-server, and that a node serves
// the kubelet's series.
func TestResourceMetrics_BuiltIn(t *testing.T) {
	parallel(t)
	ns := namespace(t)
	manifest(t, ns, busyDeployment)
	pod := waitReady(t, ns, "app=busy", 1)[0]
	waitForMatches := func(args []string, patterns ...string) {
		t.Helper()
		eventually(t, time.Minute, "kubectl "+strings.Join(args, " "), func() error {
			out, err := tryKubectl(args...)
			for _, p := range patterns {
				if err == nil && !regexp.MustCompile("(?m)"+p).MatchString(out) {
					err = fmt.Errorf("no %s in:\n%.2000s", p, out)
				}
			}
			return err
		})
	}
	for i := 1; i <= hosts; i++ {
		waitForMatches([]string{"--server", "https://" + cluster.Addr(i) + ":6443", "top", "nodes", "--no-headers", "-l", "kubernetes.io/hostname!=" + cluster.Host(spare)}, fmt.Sprintf(`\A(\S+ +[1-9]\d*m +\d+%% +[1-9]\d*Mi +\d+%% *\n?){%d}\z`, hosts))
	}
	waitForMatches([]string{"-n", ns, "--as", "viewer", "top", "pods", "--containers", "-l", "app=busy"}, "^"+pod.Name+` +main +[1-6]\dm +\d+Mi`)
	waitForMatches([]string{"-n", ns, "get", "podmetrics"}, "^"+pod.Name+" ")
	waitForMatches([]string{"explain", "podmetrics.containers"}, "usage")

	node := func(path string) []string {
		return []string{"get", "--raw", "/api/v1/nodes/" + pod.Spec.NodeName + "/proxy" + path}
	}
	of := func(name string) string { return "^" + name + `\{.*pod="` + pod.Name + `".*\} [0-9.]*[1-9]` }
	waitForMatches(node("/metrics/cadvisor"), of("container_cpu_usage_seconds_total"), of("container_cpu_cfs_throttled_periods_total"), of("container_memory_working_set_bytes"),
		of("container_spec_memory_limit_bytes"), of("container_network_receive_bytes_total"), of("container_processes"), "^container_scrape_error 0", `^machine_cpu_cores\{.*\} [1-9]`)
	waitForMatches(node("/metrics/probes"), of("prober_probe_total"))
	waitForMatches(node("/metrics"), "^kubelet_running_pods [1-9]", `^kubelet_runtime_operations_total\{operation_type="list_containers"\}`, "^kubelet_pleg_relist_interval_seconds_count [1-9]",
		"^kubelet_certificate_manager_client_ttl_seconds [1-9]", `^rest_client_requests_total\{code="200"`)

	var s statsapi.Summary
	text := kubectl(t, node("/stats/summary")...)
	if err := json.Unmarshal([]byte(text), &s); err != nil {
		t.Fatal(err)
	}
	found := false
	for _, p := range s.Pods {
		found = found || p.PodRef.UID == string(pod.UID) && *p.CPU.UsageNanoCores > 0 && p.Network != nil && p.EphemeralStorage != nil &&
			len(p.Containers) == 1 && p.Containers[0].Rootfs != nil && p.Containers[0].Logs != nil
	}
	if !found || len(s.Node.SystemContainers) != 3 || s.Node.Runtime.ImageFs == nil {
		t.Errorf("the summary is incomplete: %s", text)
	}
	waitReady(t, ns, "app=busy", 2)
}
