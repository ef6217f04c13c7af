package leader

import (
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"
)

// Metrics exports the metrics of the current leadership term. Each term has its own registry, because it registers
// the same names again.
type Metrics struct {
	current atomic.Pointer[prometheus.Registry]
}

// Describe sends no descriptors, because the set of metrics changes with each term.
func (*Metrics) Describe(chan<- *prometheus.Desc) {}

// Collect delegates to the registry of the current term.
func (m *Metrics) Collect(ch chan<- prometheus.Metric) {
	if r := m.current.Load(); r != nil {
		r.Collect(ch)
	}
}
