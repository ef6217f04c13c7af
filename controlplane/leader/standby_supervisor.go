package leader

import (
	"context"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/tripod-cluster/tripod/api/health"
)

// standbySupervisor keeps a working standby ready for the next term.
type standbySupervisor struct {
	// offers carries nil during a backoff, so that a new term ends the backoff by receiving.
	offers chan *standby
	// failure is kept until a later standby has run for maxBackoff, or has been taken.
	failure atomic.Pointer[error]
}

// run offers one standby after another until ctx ends, and replaces a failed one with backoff.
func (v *standbySupervisor) run(ctx context.Context, log *slog.Logger, start func() *standby) {
	pause, awaited := initialBackoff, false
	for ctx.Err() == nil {
		s := start()
		taken := v.offer(s, awaited)
		<-s.stopped
		if awaited = false; taken || ctx.Err() != nil {
			continue
		}
		err := context.Cause(s.ctx)
		if v.failure.Swap(&err) == nil {
			pause = initialBackoff
		}
		log.Error("the standby scheduler failed and will be restarted", "error", err, "pause", pause)
		select {
		case v.offers <- nil:
			awaited = true
		case <-time.After(pause):
		case <-ctx.Done():
		}
		pause = min(2*pause, maxBackoff)
	}
}

// offer reports whether a term took the standby. A term that is already waiting also gets a failed one, so that its task
// reports the error and backs off.
func (v *standbySupervisor) offer(s *standby, awaited bool) bool {
	stable := time.After(maxBackoff)
	failed, termGone := s.ctx.Done(), (<-chan time.Time)(nil)
	if awaited {
		failed, termGone = nil, time.After(initialBackoff)
	}
	for {
		select {
		case v.offers <- s:
			v.failure.Store(nil)
			return true
		case <-stable:
			v.failure.Store(nil)
		case <-termGone:
			failed = s.ctx.Done()
		case <-failed:
			return false
		}
	}
}

// take returns the standby for a term, or nil if ctx ends first.
func (v *standbySupervisor) take(ctx context.Context) (s *standby) {
	for s == nil {
		select {
		case s = <-v.offers:
		case <-ctx.Done():
			return nil
		}
	}
	return s
}

// StandbyWarnings reports a recent failure of this peer's standby scheduler.
func (r *Runner) StandbyWarnings() []health.Warning {
	failure := r.standbys.failure.Load()
	if failure == nil {
		return nil
	}
	return []health.Warning{health.Newf(health.StandbyFailing, r.Identity.Name, "the standby scheduler of peer %s has failed and is being restarted: %v", r.Identity.Name, *failure)}
}
