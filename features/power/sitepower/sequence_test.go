package sitepower

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// testHost logs the start of each phase, in whole seconds.
type testHost struct {
	*Sequence
	t     *testing.T
	cfg   Config
	stop  func()
	stuck bool // the applications phase never returns

	mu  sync.Mutex
	log []string
}

func onHost(t *testing.T, test func(*testHost)) {
	synctest.Test(t, func(t *testing.T) {
		h, booted := &testHost{t: t}, time.Now()
		note := func(what any) {
			h.mu.Lock()
			defer h.mu.Unlock()
			h.log = append(h.log, fmt.Sprintf("%v@%d", what, time.Since(booted)/time.Second))
		}
		h.cfg = Config{
			StateFile: filepath.Join(t.TempDir(), "state"), Log: slog.New(slog.DiscardHandler),
			Boot:   Boot{ID: "first", Uptime: func() time.Duration { return time.Since(booted) }},
			Resume: func(context.Context) { note("resume") },
			RunPhase: func(_ context.Context, phase Phase, _ Host) error {
				if note(phase); h.stuck && phase == Applications {
					<-t.Context().Done()
				}
				return nil
			},
		}
		h.start()
		defer func() { h.stop() }()
		test(h)
	})
}

func (h *testHost) start() {
	ctx, cancel := context.WithCancel(h.t.Context())
	h.Sequence = NewSequence(h.cfg)
	done := make(chan error)
	go func() { done <- h.Run(ctx) }()
	h.stop = func() {
		cancel()
		if err := <-done; err != nil {
			h.t.Error(err)
		}
	}
}

func (h *testHost) request(id string, phase Phase, deadline time.Duration) {
	h.t.Helper()
	schedule, err := NewSchedule(deadline)
	if err = errors.Join(err, h.Apply(Request{IDs: []string{id}, Phase: phase, Schedule: schedule})); err != nil {
		h.t.Fatal(err)
	}
}

func (h *testHost) expect(after time.Duration, want string) {
	h.t.Helper()
	time.Sleep(after)
	synctest.Wait()
	h.mu.Lock()
	defer h.mu.Unlock()
	if got := strings.Join(h.log, " "); got != want {
		h.t.Errorf("got %q, want %q", got, want)
	}
	h.log = nil
}

func TestSequence_KeepsTheDeadlineAloneWithAStuckPhase(t *testing.T) {
	onHost(t, func(h *testHost) {
		h.stuck = true
		h.request("a", Applications, 100*time.Second)
		h.expect(100*time.Second, "applications@0 databases@25 storage@50 snapshot@60 nodes@71 peers@78")
		if got := h.Status().Problems; len(got) != 1 {
			t.Errorf("got the problems %q, want the stuck phase", got)
		}
		h.expect(time.Hour, "resume@700")
	})
}

func TestSequence_EarliestDeadlineApplies(t *testing.T) {
	onHost(t, func(h *testHost) {
		h.stuck = true
		h.request("a", Applications, time.Hour)
		h.expect(10*time.Second, "applications@0")
		h.request("b", Applications, 100*time.Second)
		h.request("a", Applications, time.Hour)
		h.expect(30*time.Second, "applications@10 databases@35")
	})
}

func TestSequence_IgnoresLateRequestsOfACancelledCommand(t *testing.T) {
	onHost(t, func(h *testHost) {
		h.request("a", Databases, time.Hour)
		h.expect(time.Second, "applications@0 databases@0")
		if err := h.Apply(Request{Cancel: true, IDs: []string{"b"}}); err != nil {
			h.t.Fatal(err)
		}
		h.request("a", Peers, time.Hour)
		h.request("b", Peers, time.Hour)
		h.expect(time.Second, "resume@1")
		h.request("c", Nodes, time.Hour)
		h.expect(4*time.Second, "applications@2 databases@2 storage@2 snapshot@2 nodes@5")
		if err := h.Apply(Request{Cancel: true}); !errors.Is(err, ErrTooLate) {
			t.Errorf("got %v, want %v", err, ErrTooLate)
		}
	})
}

func TestSequence_SurvivesARestartButNotAReboot(t *testing.T) {
	onHost(t, func(h *testHost) {
		h.request("a", Applications, 100*time.Second)
		h.expect(10*time.Second, "applications@0")
		h.stop()
		h.start()
		h.expect(20*time.Second, "applications@10 databases@25")
		h.stop()
		h.cfg.Boot.ID = "second"
		h.start()
		h.expect(time.Hour, "")
	})
}

func TestSequence_RejectsInvalidRequests(t *testing.T) {
	onHost(t, func(h *testHost) {
		ids, valid := []string{"a"}, Schedule{0, 1, 2, 3, 4, 5, 6}
		for _, r := range []Request{{Schedule: valid}, {IDs: ids}, {IDs: ids, Schedule: valid, Phase: PhaseCount}, {IDs: ids, Schedule: Schedule{1}}} {
			if h.Apply(r) == nil {
				t.Errorf("%+v: got no error, want one", r)
			}
		}
		h.expect(time.Hour, "")
	})
}
