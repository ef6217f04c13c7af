// Package healthmetrics exports a daemon's health warnings to Prometheus.
package healthmetrics

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/tripod-cluster/tripod/api/health"
)

var warningsDesc = prometheus.NewDesc("tripod_health_warnings",
	"Number of active health warnings that this daemon reports. A code without an active warning has no series.", []string{"code", "severity"}, nil)

// Collector exports at most one series for each code in the catalog. A scrape runs no checks.
type Collector struct{ Tracker *health.Tracker }

// Describe implements prometheus.Collector.
func (Collector) Describe(out chan<- *prometheus.Desc) { out <- warningsDesc }

// Collect implements prometheus.Collector.
func (c Collector) Collect(out chan<- prometheus.Metric) {
	counts := map[health.Code]int{}
	for _, w := range c.Tracker.Active() {
		if !w.Relayed { // The node exports it, and a second series would fire a second alert.
			counts[w.Code]++
		}
	}
	for code, count := range counts {
		// An unknown code comes from a peer with a later release, which exports it itself.
		if definition, known := health.Lookup(code); known {
			out <- prometheus.MustNewConstMetric(warningsDesc, prometheus.GaugeValue, float64(count), string(code), string(definition.Severity))
		}
	}
}
