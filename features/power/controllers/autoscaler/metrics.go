package autoscaler

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/tripod-cluster/tripod/controllers/runtime"
)

// metrics have the names and labels of upstream's cluster-autoscaler. They are registered only while a host is managed,
// so that alerts for that program do not fire in other clusters.
type metrics struct {
	registerer prometheus.Registerer
	registered bool

	safe, unneeded, cooldown                        prometheus.Gauge
	nodes, unschedulable, lastActivity              *prometheus.GaugeVec
	scaledUp, failedScaleUps, scaledDown, evictions *prometheus.CounterVec
}

func newMetrics(registerer prometheus.Registerer) *metrics {
	m := &metrics{
		registerer: registerer,
		safe: prometheus.NewGauge(prometheus.GaugeOpts{
			Name: "cluster_autoscaler_cluster_safe_to_autoscale", Help: "1 if enough nodes are Ready for hosts to be switched off.",
		}),
		unneeded: prometheus.NewGauge(prometheus.GaugeOpts{
			Name: "cluster_autoscaler_unneeded_nodes_count", Help: "Number of running hosts whose pods fit on other nodes.",
		}),
		cooldown: prometheus.NewGauge(prometheus.GaugeOpts{
			Name: "cluster_autoscaler_scale_down_in_cooldown", Help: "1 if no drain may begin now.",
		}),
		nodes: prometheus.NewGaugeVec(prometheus.GaugeOpts{
			Name: "cluster_autoscaler_nodes_count", Help: "Number of nodes that are ready, unready, notStarted or suspended.",
		}, []string{"state"}),
		unschedulable: prometheus.NewGaugeVec(prometheus.GaugeOpts{
			Name: "cluster_autoscaler_unschedulable_pods_count", Help: "Number of pending pods that fit on no running node.",
		}, []string{"type"}),
		lastActivity: prometheus.NewGaugeVec(prometheus.GaugeOpts{
			Name: "cluster_autoscaler_last_activity", Help: "Unix time of the last scan.",
		}, []string{"activity"}),
		scaledUp: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "cluster_autoscaler_scaled_up_nodes_total", Help: "Hosts that the autoscaler has asked to start.",
		}, []string{"gpu_resource_name"}),
		failedScaleUps: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "cluster_autoscaler_failed_scale_ups_total", Help: "Starts that were given up. The reason is timeout, or cloudProviderError if the power request failed.",
		}, []string{"reason", "gpu_resource_name"}),
		scaledDown: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "cluster_autoscaler_scaled_down_nodes_total", Help: "Hosts that the autoscaler has switched off. The reason is empty or underutilized.",
		}, []string{"reason", "gpu_resource_name"}),
		evictions: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "cluster_autoscaler_evicted_pods_total", Help: "Evictions that succeeded or failed. Waiting for a disruption budget is not a failure.",
		}, []string{"eviction_result"}),
	}
	// A counter that first appears with the value 1 shows no increase.
	m.scaledUp.WithLabelValues("")
	m.failedScaleUps.WithLabelValues("timeout", "")
	m.failedScaleUps.WithLabelValues("cloudProviderError", "")
	m.scaledDown.WithLabelValues("empty", "")
	m.scaledDown.WithLabelValues("underutilized", "")
	return m
}

func (m *metrics) collectors() []prometheus.Collector {
	return []prometheus.Collector{m.safe, m.unneeded, m.cooldown, m.nodes, m.unschedulable, m.lastActivity, m.scaledUp, m.failedScaleUps, m.scaledDown, m.evictions}
}

func (m *metrics) unregister() {
	if m.registered && m.registerer != nil {
		for _, collector := range m.collectors() {
			m.registerer.Unregister(collector)
		}
	}
	m.registered = false
}

func (m *metrics) observe(p plan, now time.Time) {
	m.safe.Set(gaugeValue(p.nodes.healthy()))
	m.cooldown.Set(gaugeValue(p.cooldown != ""))
	m.unneeded.Set(float64(len(p.timers.unneededSince)))
	m.nodes.WithLabelValues("ready").Set(float64(p.nodes.Ready))
	m.nodes.WithLabelValues("unready").Set(float64(p.nodes.Unready.Total))
	m.nodes.WithLabelValues("notStarted").Set(float64(p.nodes.NotStarted))
	m.nodes.WithLabelValues("suspended").Set(float64(p.nodes.Suspended))
	m.unschedulable.WithLabelValues("unschedulable").Set(float64(p.unschedulable))
	m.lastActivity.WithLabelValues("main").Set(float64(now.Unix()))
	if !m.registered {
		m.registered = true
		for _, collector := range m.collectors() {
			runtime.Replace(m.registerer, collector)
		}
	}
}

func gaugeValue(condition bool) float64 {
	if condition {
		return 1
	}
	return 0
}
