package peer

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/tripod-cluster/tripod/features/fencing/fencingapi"
)

type metrics struct {
	fenced      *prometheus.CounterVec
	deletedPods prometheus.Counter
	status      func() (fencingapi.FencingStatus, error)
}

func newMetrics(status func() (fencingapi.FencingStatus, error)) *metrics {
	m := &metrics{
		status: status,
		fenced: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "controld_fencing_fenced_nodes_total", Help: "Nodes that this peer has fenced, by proof: witnesses or bmc.",
		}, []string{"proof"}),
		deletedPods: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "controld_fencing_deleted_pods_total", Help: "Unfinished pods that this peer has deleted from fenced nodes.",
		}),
	}
	m.fenced.WithLabelValues(proofWitnesses)
	m.fenced.WithLabelValues(proofBMC)
	return m
}

// Metrics returns the collector of the fencing metrics.
func (m *Manager) Metrics() prometheus.Collector { return m.metrics }

func newNodesGauge() *prometheus.GaugeVec {
	return prometheus.NewGaugeVec(prometheus.GaugeOpts{
		Name: "controld_fencing_nodes", Help: "Nodes by fencing state. Every peer reports the whole cluster.",
	}, []string{"state"})
}

func (m *metrics) Describe(ch chan<- *prometheus.Desc) {
	m.fenced.Describe(ch)
	m.deletedPods.Describe(ch)
	newNodesGauge().Describe(ch)
}

func (m *metrics) Collect(ch chan<- prometheus.Metric) {
	m.fenced.Collect(ch)
	m.deletedPods.Collect(ch)
	status, err := m.status()
	if err != nil {
		return
	}
	nodes := newNodesGauge()
	for state := range statePhrases {
		nodes.WithLabelValues(string(state))
	}
	for _, n := range status.Nodes {
		nodes.WithLabelValues(string(n.State)).Inc()
	}
	nodes.Collect(ch)
}
