package node

import (
	"github.com/prometheus/client_golang/prometheus"
	v1 "k8s.io/api/core/v1"
)

var pressureMetric = prometheus.NewDesc("noded_pressure", "1 while the node reports this pressure condition.", []string{"condition"}, nil)

// Metrics returns a collector for the pressure conditions in the Node's status.
func (m *Manager) Metrics() prometheus.Collector { return pressureMetrics{m} }

type pressureMetrics struct{ m *Manager }

// Describe implements prometheus.Collector.
func (pressureMetrics) Describe(ch chan<- *prometheus.Desc) { ch <- pressureMetric }

// Collect implements prometheus.Collector.
func (c pressureMetrics) Collect(ch chan<- prometheus.Metric) {
	n := c.m.Node()
	for _, p := range pressureConditions {
		value := 0.0
		if reported := condition(&n.Status, p.condType); reported != nil && reported.Status == v1.ConditionTrue {
			value = 1
		}
		ch <- prometheus.MustNewConstMetric(pressureMetric, prometheus.GaugeValue, value, string(p.condType))
	}
}
