package probes

import (
	"time"

	v1 "k8s.io/api/core/v1"
)

const (
	// These are the minimum intervals between early probes. An exec probe costs about a hundred times as much as a
	// network probe.
	minNetworkProbeInterval = 100 * time.Millisecond
	minExecProbeInterval    = time.Second
	// The interval between early probes is the time since probing began, divided by earlyIntervalDivisor.
	earlyIntervalDivisor = 4
)

// earlyProbing schedules extra readiness probes for a new container, as Kubernetes allows. Otherwise a server that
// needs a moment to start listening would become ready a whole period later. The zero value schedules none.
type earlyProbing struct {
	startTime           time.Time // when probing could begin; zero once early probing is over
	minInterval, period time.Duration
	nextPeriodicProbe   time.Time // time of the next periodic probe
}

func newEarlyProbing(p *v1.Probe, since time.Time, period time.Duration, ready bool) earlyProbing {
	if ready {
		return earlyProbing{}
	}
	e := earlyProbing{startTime: since, minInterval: minNetworkProbeInterval, period: period}
	if p.Exec != nil {
		e.minInterval = minExecProbeInterval
	}
	return e
}

// postponeStart records that probing could not begin before t.
func (e *earlyProbing) postponeStart(t time.Time) {
	if !e.startTime.IsZero() && t.After(e.startTime) {
		e.startTime = t
	}
}

// scheduleNextProbe records the result of a probe that started at began. It returns the pause before the next probe, or 0 for the
// regular period. extra reports that this was a failed extra probe, which should not cause an event.
func (e *earlyProbing) scheduleNextProbe(r Result, began time.Time) (pause time.Duration, extra bool) {
	if r == Success || r == Warning {
		e.startTime = time.Time{}
	}
	if e.startTime.IsZero() {
		return 0, false
	}
	if extra = began.Before(e.nextPeriodicProbe); !extra {
		e.nextPeriodicProbe = began.Add(e.period)
	}
	if pause = max(e.minInterval, time.Since(e.startTime)/earlyIntervalDivisor); pause >= time.Until(began.Add(e.period)) {
		return 0, extra
	}
	return pause, extra
}
