package volumes

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// newOperations makes kubelet's series of the time that volumes take, with its labels, which dashboards ask for.
func newOperations() *prometheus.HistogramVec {
	return prometheus.NewHistogramVec(prometheus.HistogramOpts{Name: "storage_operation_duration_seconds", Help: "How long it took to make a volume of a pod, or to remove all of them.",
		Buckets: []float64{0.1, 0.25, 0.5, 1, 2.5, 5, 10, 15, 25, 50, 120, 300, 600}}, []string{"operation_name", "volume_plugin", "status"})
}

// Metrics are those of the Manager.
func (m *Manager) Metrics() prometheus.Collector { return m.operations }

func (m *Manager) observe(operation, plugin string, began time.Time, err error) {
	status := "success"
	if err != nil {
		status = "fail-unknown"
	}
	m.operations.WithLabelValues(operation, plugin, status).Observe(time.Since(began).Seconds())
}
