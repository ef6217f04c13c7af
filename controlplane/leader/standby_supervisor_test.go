package leader

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// runFailingStandbys runs a supervisor whose first standbys fail at once. It returns the number of starts.
func runFailingStandbys(t *testing.T, failures int32) (*Runner, *atomic.Int32) {
	r, starts := &Runner{}, &atomic.Int32{}
	r.standbys.offers = make(chan *standby)
	go r.standbys.run(t.Context(), slog.New(slog.DiscardHandler), func() *standby {
		s := &standby{stopped: make(chan struct{})}
		s.ctx, s.cancel = context.WithCancelCause(t.Context())
		context.AfterFunc(s.ctx, func() { close(s.stopped) })
		if starts.Add(1) <= failures {
			s.cancel(errors.New("broken plugin"))
		}
		return s
	})
	return r, starts
}

func TestStandby_FailureIsReportedAndRepaired(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, starts := runFailingStandbys(t, 4)
		time.Sleep(10 * time.Second)
		if got := r.StandbyWarnings(); starts.Load() != 4 || len(got) != 1 || !strings.Contains(got[0].Message, "broken plugin") {
			t.Errorf("got %d starts and the warnings %v, want 4 and the cause", starts.Load(), got)
		}
		time.Sleep(2 * maxBackoff)
		if got := r.StandbyWarnings(); starts.Load() != 5 || got != nil {
			t.Errorf("got %d starts and the warnings %v, want 5 and none", starts.Load(), got)
		}
	})
}

func TestStandby_NewTermEndsTheBackoff(t *testing.T) {
	for failures, wantFailed := range map[int32]bool{4: false, 1000: true} {
		synctest.Test(t, func(t *testing.T) {
			r, _ := runFailingStandbys(t, failures)
			time.Sleep(10 * time.Second)
			began := time.Now()
			if err := r.standbys.take(t.Context()).ctx.Err(); (err != nil) != wantFailed || time.Since(began) > 0 {
				t.Errorf("got a standby with the error %v after %v, want failed=%v at once", err, time.Since(began), wantFailed)
			}
		})
	}
}
