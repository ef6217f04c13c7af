package nodeagent

import (
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"
)

func TestMetrics_PodLifecycle(t *testing.T) {
	h, p := newHost(t), podOf("web", "100m/-/-/-", "100m/-/-/-")
	h.run(p)
	n := agentOn(t, h, t.TempDir())
	reg := prometheus.NewRegistry()
	n.cfg.Registerer = reg
	n.rewire()
	expect := func(when string, want map[string]float64) {
		t.Helper()
		families, err := reg.Gather()
		if err != nil {
			t.Fatal(err)
		}
		got := map[string]float64{}
		for _, f := range families {
			for _, s := range f.Metric {
				key := f.GetName()
				for _, l := range s.Label {
					key += " " + l.GetValue()
				}
				got[key] = s.GetCounter().GetValue() + s.GetGauge().GetValue() + float64(s.GetHistogram().GetSampleCount())
			}
		}
		for key, v := range want {
			if got[key] != v {
				t.Errorf("%s: %s is %v, want %v", when, key, got[key], v)
			}
		}
	}
	p = n.tell(p)
	const ended = "kubelet_terminated_containers_total container 139 Error"
	expect("it runs", map[string]float64{"kubelet_node_name n1": 1, "kubelet_running_pods": 1, "kubelet_running_containers running": 2,
		"kubelet_pod_worker_duration_seconds sync": 1, ended: 0})

	h.mu.Lock()
	c := h.containers["web-a"]
	c.State, c.ExitCode, c.FinishedAt = runtimeapi.ContainerState_CONTAINER_EXITED, 139, 2
	h.mu.Unlock()
	n.goOn(n.goOn(p))
	expect("a container has crashed", map[string]float64{ended: 1})

	if _, err := n.runtime.ContainerStatus(t.Context(), "none", false); err == nil {
		t.Fatal("got no error for an unknown container, want one")
	}
	if err := n.runtime.StopPodSandbox(t.Context(), "sb-web"); err != nil {
		t.Fatal(err)
	}
	expect("the runtime was called", map[string]float64{"kubelet_runtime_operations_errors_total container_status": 1,
		"kubelet_runtime_operations_total stop_podsandbox": 1, "kubelet_runtime_operations_errors_total stop_podsandbox": 0})
}
