package healthmetrics

import (
	"strconv"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/tripod-cluster/tripod/api/health"
)

func TestCollector_OneSeriesForEachKnownCode(t *testing.T) {
	warnings := []health.Warning{{Code: "later-release"}, {Code: health.DiskWorn, Relayed: true}}
	for i := range 5000 {
		warnings = append(warnings, health.New(health.NodeNotReady, "node"+strconv.Itoa(i), "down"))
	}
	var tracker health.Tracker
	tracker.Update("group", time.Now(), warnings)
	registry := prometheus.NewPedanticRegistry()
	registry.MustRegister(Collector{Tracker: &tracker})
	got, err := registry.Gather()
	if err != nil || len(got) != 1 || len(got[0].GetMetric()) != 1 || got[0].GetMetric()[0].GetGauge().GetValue() != 5000 {
		t.Errorf("got %v, %v, want one series with the value 5000", got, err)
	}
}
