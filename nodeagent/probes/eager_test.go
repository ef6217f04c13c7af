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

// slowly runs a container whose readiness is probed every 10 s, and counts what is told of it.
func slowly(t *testing.T, startup *v1.Probe) (*rig, *atomic.Int64) {
	r, told := newRig(), &atomic.Int64{}
	r.Tell = func(*v1.Pod, Kind, Result, string) { told.Add(1) }
	ctx, cancel := context.WithCancel(context.Background())
	t.Cleanup(func() { cancel(); r.Wait() })
	c := &v1.Container{Name: "c", StartupProbe: startup, ReadinessProbe: probe("readiness")}
	c.ReadinessProbe.PeriodSeconds = 10
	r.Sync(ctx, &v1.Pod{ObjectMeta: metav1.ObjectMeta{UID: "u"}}, "", []Instance{{ID: "id", Container: c, StartedAt: time.Now()}}, false)
	return r, told
}

func TestANewContainerIsReadyBeforeTheNextPeriod(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, told := slowly(t, nil)
		time.Sleep(2500 * time.Millisecond)
		r.ok.Store("readiness", true)
		began := time.Now()
		r.until(t, "ready", func(s State) bool { return s.Ready })
		if took := time.Since(began); took > time.Second || told.Load() != 1 {
			t.Errorf("ready after %v, with %d events", took, told.Load())
		}
		r.ok.Store("readiness", false)
		before := r.count("readiness")
		time.Sleep(65 * time.Second)
		if n := r.count("readiness") - before; n != 6 {
			t.Errorf("%d probes in a minute, after it was ready", n)
		}
	})
}

func TestAContainerThatIsNeverReadyIsProbedByItsPeriodInTheEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, told := slowly(t, nil)
		time.Sleep(time.Minute)
		before := r.count("readiness")
		if before > 20 || told.Load() > 6 {
			t.Errorf("%d probes and %d events in the first minute", before, told.Load())
		}
		time.Sleep(time.Minute)
		if n := r.count("readiness") - before; n != 6 {
			t.Errorf("%d probes in the second minute", n)
		}
	})
}

func TestReadinessIsProbedAsSoonAsTheContainerHasStarted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		startup := probe("startup")
		startup.FailureThreshold = 100
		r, _ := slowly(t, startup)
		r.ok.Store("readiness", true)
		time.Sleep(2500 * time.Millisecond)
		r.ok.Store("startup", true)
		r.until(t, "started", func(s State) bool { return s.Started })
		synctest.Wait()
		if !r.States("u")["id"].Ready {
			t.Error("it is not ready")
		}
	})
}
