package probes

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// startWithLongPeriod runs a container with a readiness period of 10 s, and counts its probe events.
func startWithLongPeriod(t *testing.T, startup *v1.Probe) (*rig, *atomic.Int64) {
	r, events := newRig(), &atomic.Int64{}
	r.Tell = func(*v1.Pod, Kind, Result, string) { events.Add(1) }
	ctx, cancel := context.WithCancel(context.Background())
	t.Cleanup(func() { cancel(); r.Wait() })
	c := &v1.Container{Name: "c", StartupProbe: startup, ReadinessProbe: probe("readiness")}
	c.ReadinessProbe.PeriodSeconds = 10
	r.Sync(ctx, &v1.Pod{ObjectMeta: metav1.ObjectMeta{UID: "u"}}, "", []Instance{{ID: "id", Container: c, StartedAt: time.Now()}}, false)
	return r, events
}

func TestEarlyProbing_ReadyBeforeNextPeriod(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, events := startWithLongPeriod(t, nil)
		time.Sleep(2500 * time.Millisecond)
		r.ok.Store("readiness", true)
		began := time.Now()
		r.until(t, "ready", func(s State) bool { return s.Ready })
		if took := time.Since(began); took > time.Second || events.Load() != 1 {
			t.Errorf("got ready after %v with %d events, want at most 1s and 1 event", took, events.Load())
		}
		r.ok.Store("readiness", false)
		before := r.count("readiness")
		time.Sleep(65 * time.Second)
		if n := r.count("readiness") - before; n != 6 {
			t.Errorf("got %d probes in the minute after readiness, want 6", n)
		}
	})
}

func TestEarlyProbing_BacksOffToPeriod(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, events := startWithLongPeriod(t, nil)
		time.Sleep(time.Minute)
		before := r.count("readiness")
		if before > 20 || events.Load() > 6 {
			t.Errorf("got %d probes and %d events in the first minute, want at most 20 and 6", before, events.Load())
		}
		time.Sleep(time.Minute)
		if n := r.count("readiness") - before; n != 6 {
			t.Errorf("got %d probes in the second minute, want 6", n)
		}
	})
}

func TestEarlyProbing_BeginsAfterStartupProbe(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		startup := probe("startup")
		startup.FailureThreshold = 100
		r, _ := startWithLongPeriod(t, startup)
		r.ok.Store("readiness", true)
		time.Sleep(2500 * time.Millisecond)
		r.ok.Store("startup", true)
		r.until(t, "started", func(s State) bool { return s.Started })
		synctest.Wait()
		if !r.States("u")["id"].Ready {
			t.Error("got not ready after the startup probe succeeded, want ready")
		}
	})
}
