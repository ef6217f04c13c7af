package probes

import (
	"maps"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/tripod-cluster/tripod/nodeagent/cri"
)

func TestMetrics_KeptAcrossRestartsUntilForget(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := &Manager{Exec: execFunc(func(id string, _ []string) error {
			if id == "first" {
				return &cri.ExitError{Code: 1}
			}
			return nil
		})}
		reg := prometheus.NewRegistry()
		reg.MustRegister(m)
		counts := func() map[string]float64 {
			families, err := reg.Gather()
			if err != nil {
				t.Fatal(err)
			}
			out := map[string]float64{}
			for _, f := range families {
				for _, s := range f.Metric {
					key := f.GetName()
					for _, l := range s.Label {
						key += " " + l.GetValue()
					}
					out[key] = s.GetCounter().GetValue() + float64(s.GetHistogram().GetSampleCount())
				}
			}
			return out
		}
		pod := &v1.Pod{ObjectMeta: metav1.ObjectMeta{Name: "web", Namespace: "shop", UID: "u"}}
		c := &v1.Container{Name: "main", ReadinessProbe: &v1.Probe{PeriodSeconds: 10, ProbeHandler: v1.ProbeHandler{Exec: &v1.ExecAction{Command: []string{"x"}}}}}
		for id, lifetime := range map[string]time.Duration{"first": 15 * time.Second, "second": 25 * time.Second} {
			m.Sync(t.Context(), pod, "", []Instance{{ID: id, Container: c, StartedAt: time.Now(), WasReady: true}}, false)
			time.Sleep(lifetime)
			m.Sync(t.Context(), pod, "", nil, false)
		}
		m.Wait()
		if got := counts(); !maps.Equal(got, map[string]float64{
			"prober_probe_total main shop web u Readiness failed":     2,
			"prober_probe_total main shop web u Readiness successful": 3,
			"prober_probe_duration_seconds main shop web Readiness":   3,
		}) {
			t.Errorf("got %v, want 2 failed and 3 successful probes", got)
		}
		m.Forget(pod.UID)
		if got := counts(); len(got) != 0 {
			t.Errorf("got %v after Forget, want no series", got)
		}
	})
}
