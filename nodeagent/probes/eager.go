package probes

import (
	"time"

	v1 "k8s.io/api/core/v1"
)

const (
	// The least pauses of eagerness. To run a command costs the runtime a hundred times what a request does.
	soonestRequest = 100 * time.Millisecond
	soonestCommand = time.Second
	// eagerShare: the pause is one part in so many of the time that the container has had.
	eagerShare = 4
)

// eagerness has the readiness of a new container probed between the periods too, as Kubernetes allows: a server that
// needs a moment to listen would else be ready a whole period later. The zero value is none.
type eagerness struct {
	since         time.Time // when probing could begin; zero: it is over
	least, period time.Duration
	due           time.Time // of the next probe that there would be anyhow
}

func newEagerness(p *v1.Probe, since time.Time, period time.Duration, ready bool) eagerness {
	if ready {
		return eagerness{}
	}
	e := eagerness{since: since, least: soonestRequest, period: period}
	if p.Exec != nil {
		e.least = soonestCommand
	}
	return e
}

// from says that probing could begin no sooner than t.
func (e *eagerness) from(t time.Time) {
	if !e.since.IsZero() && t.After(e.since) {
		e.since = t
	}
}

// after takes the result of a probe that began at a time. It returns the pause before the next one, 0 where the period
// holds, and whether this one failed between two periods, which is not worth an event.
func (e *eagerness) after(r Result, began time.Time) (pause time.Duration, extra bool) {
	if r == Success || r == Warning {
		e.since = time.Time{}
	}
	if e.since.IsZero() {
		return 0, false
	}
	if extra = began.Before(e.due); !extra {
		e.due = began.Add(e.period)
	}
	if pause = max(e.least, time.Since(e.since)/eagerShare); pause >= time.Until(began.Add(e.period)) {
		return 0, extra
	}
	return pause, extra
}
