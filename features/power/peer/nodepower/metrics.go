package nodepower

import (
	"github.com/prometheus/client_golang/prometheus"
	corev1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/api/machine"
)

var switchedOffDesc = prometheus.NewDesc("controld_node_switched_off", "1 for each node that the operator or the autoscaler has switched off.", []string{"node"}, nil)

// Collector exports the nodes that are off on purpose, so that alerts can leave them out.
type Collector struct{ Nodes func() []*corev1.Node }

// Describe implements prometheus.Collector.
func (Collector) Describe(ch chan<- *prometheus.Desc) { ch <- switchedOffDesc }

// Collect implements prometheus.Collector.
func (c Collector) Collect(ch chan<- prometheus.Metric) {
	for _, node := range c.Nodes() {
		if machine.OffOnPurpose(node) {
			ch <- prometheus.MustNewConstMetric(switchedOffDesc, prometheus.GaugeValue, 1, node.Name)
		}
	}
}
