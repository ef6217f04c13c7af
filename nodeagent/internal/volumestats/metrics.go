package volumestats

import (
	"github.com/prometheus/client_golang/prometheus"
	statsapi "k8s.io/kubelet/pkg/apis/stats/v1alpha1"
)

type volumeMetric struct {
	desc  *prometheus.Desc
	value func(*statsapi.VolumeStats) *uint64
}

func pvcMetric(name, help string, value func(*statsapi.VolumeStats) *uint64) volumeMetric {
	return volumeMetric{prometheus.NewDesc("kubelet_volume_stats_"+name, help, []string{"namespace", "persistentvolumeclaim"}, nil), value}
}

var pvcMetrics = []volumeMetric{
	pvcMetric("capacity_bytes", "Capacity in bytes of the volume", func(s *statsapi.VolumeStats) *uint64 { return s.CapacityBytes }),
	pvcMetric("available_bytes", "Number of available bytes in the volume", func(s *statsapi.VolumeStats) *uint64 { return s.AvailableBytes }),
	pvcMetric("used_bytes", "Number of used bytes in the volume", func(s *statsapi.VolumeStats) *uint64 { return s.UsedBytes }),
	pvcMetric("inodes", "Maximum number of inodes in the volume", func(s *statsapi.VolumeStats) *uint64 { return s.Inodes }),
	pvcMetric("inodes_free", "Number of free inodes in the volume", func(s *statsapi.VolumeStats) *uint64 { return s.InodesFree }),
	pvcMetric("inodes_used", "Number of used inodes in the volume", func(s *statsapi.VolumeStats) *uint64 { return s.InodesUsed }),
}

var totalVolumes = prometheus.NewDesc("volume_manager_total_volumes", "Number of volumes in Volume Manager", []string{"plugin_name", "state"}, nil)

// Describe implements prometheus.Collector.
func (*Cache) Describe(ch chan<- *prometheus.Desc) {
	ch <- totalVolumes
	for _, m := range pvcMetrics {
		ch <- m.desc
	}
}

// Collect implements prometheus.Collector.
func (c *Cache) Collect(ch chan<- prometheus.Metric) {
	reported := map[statsapi.PVCReference]bool{} // Several pods can share one PVC.
	byPlugin := map[string]int{}
	for _, p := range c.activePods() {
		for i := range p.Spec.Volumes {
			byPlugin[c.source.Plugin(p, &p.Spec.Volumes[i])]++
		}
		for _, s := range c.Stats(p) {
			if s.PVCRef == nil || reported[*s.PVCRef] {
				continue
			}
			reported[*s.PVCRef] = true
			for _, m := range pvcMetrics {
				ch <- prometheus.MustNewConstMetric(m.desc, prometheus.GaugeValue, float64(*m.value(&s)), s.PVCRef.Namespace, s.PVCRef.Name)
			}
		}
	}
	for plugin, n := range byPlugin { // For an active pod, the actual state is taken to equal the desired state.
		for _, state := range []string{"actual_state_of_world", "desired_state_of_world"} {
			ch <- prometheus.MustNewConstMetric(totalVolumes, prometheus.GaugeValue, float64(n), plugin, state)
		}
	}
}
