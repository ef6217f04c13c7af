package coordinator

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/tripod-cluster/tripod/api/sitebackup"
)

type gauges struct {
	lastSuccess, lastVerified, damaged prometheus.Gauge
	volumes                            *prometheus.GaugeVec
}

func newGauges() gauges {
	return gauges{
		lastSuccess: prometheus.NewGauge(prometheus.GaugeOpts{
			Name: "controld_backup_last_success_timestamp_seconds", Help: "When the newest complete backup set was started, in Unix time, or 0 if there is none.",
		}),
		lastVerified: prometheus.NewGauge(prometheus.GaugeOpts{
			Name: "controld_backup_last_verified_timestamp_seconds", Help: "When a backup set was last read back without damage, in Unix time, or 0 if none was.",
		}),
		damaged: prometheus.NewGauge(prometheus.GaugeOpts{
			Name: "controld_backup_damaged_sets", Help: "Backup sets that are known to be damaged.",
		}),
		volumes: prometheus.NewGaugeVec(prometheus.GaugeOpts{
			Name: "controld_backup_volume_last_success_timestamp_seconds", Help: "When the last good backup of a PVC was started, in Unix time, or 0 if there is none. Excluded PVCs are omitted.",
		}, []string{"namespace", "persistentvolumeclaim"}),
	}
}

func (g gauges) all() []prometheus.Collector {
	return []prometheus.Collector{g.lastSuccess, g.lastVerified, g.damaged, g.volumes}
}

func (reporter) Describe(ch chan<- *prometheus.Desc) {
	for _, c := range newGauges().all() {
		c.Describe(ch)
	}
}

func (r reporter) Collect(ch chan<- prometheus.Metric) {
	s, err := r.status()
	if err != nil || !isInUse(s) {
		return
	}
	g, seconds := newGauges(), func(t time.Time) float64 { return float64(max(t.Unix(), 0)) }
	g.lastSuccess.Set(seconds(s.LastGood))
	g.lastVerified.Set(seconds(s.LastVerified))
	g.damaged.Set(float64(len(s.DamagedSets)))
	for _, v := range s.Volumes {
		if isPVC := v.UID != ""; isPVC && v.Outcome != sitebackup.Excluded {
			g.volumes.WithLabelValues(v.Namespace, v.Name).Set(seconds(v.LastGood))
		}
	}
	for _, c := range g.all() {
		c.Collect(ch)
	}
}
