package nodepower

import (
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	corev1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/api/machine"
)

func TestCollector_ExportsOnlySwitchedOffNodes(t *testing.T) {
	off, running := &corev1.Node{}, &corev1.Node{}
	off.Name, off.Spec.Taints, running.Name = "off", []corev1.Taint{{Key: machine.PoweredOffTaint}}, "running"
	registry := prometheus.NewPedanticRegistry()
	registry.MustRegister(Collector{Nodes: func() []*corev1.Node { return []*corev1.Node{off, running} }})
	got, err := registry.Gather()
	if err != nil || len(got) != 1 || len(got[0].Metric) != 1 || got[0].Metric[0].Label[0].GetValue() != "off" {
		t.Errorf("got %v, %v, want one series for the node off", got, err)
	}
}
