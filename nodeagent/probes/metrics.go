package probes

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"
	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
)

// probeMetrics holds the metrics of one probe type of one container. They survive container restarts and are dropped
// with the pod.
type probeMetrics struct {
	results  *prometheus.CounterVec
	duration prometheus.Histogram
}

type probeMetricsKey struct {
	container string
	kind      Kind
}

// metricsFor returns the metrics of a probe, and creates them if necessary. The caller holds m.mu.
func (m *Manager) metricsFor(pod *v1.Pod, container string, k Kind) *probeMetrics {
	if m.metrics == nil {
		m.metrics = map[types.UID]map[probeMetricsKey]*probeMetrics{}
	}
	if m.metrics[pod.UID] == nil {
		m.metrics[pod.UID] = map[probeMetricsKey]*probeMetrics{}
	}
	t := m.metrics[pod.UID][probeMetricsKey{container, k}]
	if t == nil {
		// Names and labels are kubelet's.
		labels := func() prometheus.Labels {
			return prometheus.Labels{"probe_type": k.String(), "container": container, "pod": pod.Name, "namespace": pod.Namespace}
		}
		withUID := labels()
		withUID["pod_uid"] = string(pod.UID)
		t = &probeMetrics{
			prometheus.NewCounterVec(prometheus.CounterOpts{Name: "prober_probe_total", Help: "Number of probes of a container, by result.", ConstLabels: withUID}, []string{"result"}),
			prometheus.NewHistogram(prometheus.HistogramOpts{Name: "prober_probe_duration_seconds", Help: "Duration of successful probes in seconds.", ConstLabels: labels()}),
		}
		m.metrics[pod.UID][probeMetricsKey{container, k}] = t
	}
	return t
}

func (t *probeMetrics) observe(r Result, duration time.Duration) {
	switch r {
	case Success, Warning:
		t.results.WithLabelValues("successful").Inc()
		t.duration.Observe(duration.Seconds())
	case Failure:
		t.results.WithLabelValues("failed").Inc()
	case Unknown:
		t.results.WithLabelValues("unknown").Inc()
	}
}

// Describe implements prometheus.Collector. It sends nothing: the series come and go with the pods.
func (*Manager) Describe(chan<- *prometheus.Desc) {}

// Collect implements prometheus.Collector.
func (m *Manager) Collect(ch chan<- prometheus.Metric) {
	var all []*probeMetrics
	m.mu.Lock()
	for _, byProbe := range m.metrics {
		for _, t := range byProbe {
			all = append(all, t)
		}
	}
	m.mu.Unlock()
	for _, t := range all {
		t.results.Collect(ch)
		t.duration.Collect(ch)
	}
}
