package probes

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"
	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
)

// tally counts the probes of one kind of a container, over its restarts, until its pod is forgotten.
type tally struct {
	results *prometheus.CounterVec
	took    prometheus.Histogram
}

type tallyKey struct {
	container string
	kind      Kind
}

// tally is called with m.mu held.
func (m *Manager) tally(pod *v1.Pod, container string, k Kind) *tally {
	if m.tallies == nil {
		m.tallies = map[types.UID]map[tallyKey]*tally{}
	}
	if m.tallies[pod.UID] == nil {
		m.tallies[pod.UID] = map[tallyKey]*tally{}
	}
	t := m.tallies[pod.UID][tallyKey{container, k}]
	if t == nil {
		// Names and labels are kubelet's.
		of := func() prometheus.Labels {
			return prometheus.Labels{"probe_type": k.String(), "container": container, "pod": pod.Name, "namespace": pod.Namespace}
		}
		withUID := of()
		withUID["pod_uid"] = string(pod.UID)
		t = &tally{
			prometheus.NewCounterVec(prometheus.CounterOpts{Name: "prober_probe_total", Help: "Probes of a container, by result.", ConstLabels: withUID}, []string{"result"}),
			prometheus.NewHistogram(prometheus.HistogramOpts{Name: "prober_probe_duration_seconds", Help: "How long probes took that succeeded.", ConstLabels: of()}),
		}
		m.tallies[pod.UID][tallyKey{container, k}] = t
	}
	return t
}

func (t *tally) note(r Result, took time.Duration) {
	switch r {
	case Success, Warning:
		t.results.WithLabelValues("successful").Inc()
		t.took.Observe(took.Seconds())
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
	var all []*tally
	m.mu.Lock()
	for _, of := range m.tallies {
		for _, t := range of {
			all = append(all, t)
		}
	}
	m.mu.Unlock()
	for _, t := range all {
		t.results.Collect(ch)
		t.took.Collect(ch)
	}
}
