package volumes

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// newOperationsHistogram creates the histogram of volume operation durations. It has kubelet's name and labels, so that
// existing dashboards work.
func newOperationsHistogram() *prometheus.HistogramVec {
	return prometheus.NewHistogramVec(prometheus.HistogramOpts{Name: "storage_operation_duration_seconds", Help: "Time in seconds to set up one volume of a pod, or to tear down all of its volumes.",
		Buckets: []float64{0.1, 0.25, 0.5, 1, 2.5, 5, 10, 15, 25, 50, 120, 300, 600}}, []string{"operation_name", "volume_plugin", "status"})
}

// Metrics returns the collector of the volume metrics.
func (m *Manager) Metrics() prometheus.Collector { return m.operations }

func (m *Manager) observeOperationDuration(operation, plugin string, began time.Time, err error) {
	status := "success"
	if err != nil {
		status = "fail-unknown"
	}
	m.operations.WithLabelValues(operation, plugin, status).Observe(time.Since(began).Seconds())
}
