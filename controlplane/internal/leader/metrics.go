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

// Describe sends nothing: what is collected changes with the term.
func (*Metrics) Describe(chan<- *prometheus.Desc) {}

// Collect delegates to the registry of the present term.
func (m *Metrics) Collect(ch chan<- prometheus.Metric) {
	if r := m.current.Load(); r != nil {
		r.Collect(ch)
	}
}
