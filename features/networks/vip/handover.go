package vip

import (
	"context"
	"log/slog"
	"time"

	"github.com/tripod-cluster/tripod/internal/host/delay"
)

const (
	linkCheckInterval = time.Second
	// linkChecksBeforeHandover is how many checks in a row must find a link on another peer and none on the leader. Links that come up
	// one after the other, as after a restart of the switch, then cause no handover.
	linkChecksBeforeHandover = 3
	// retryInterval spaces failed transfers, because the leader accepts no writes during an attempt.
	retryInterval = 10 * time.Second
)

// Handover moves the leadership, and with it the virtual IP, away from a leader whose interface for that address has no
// link. The leader stays as long as no other peer has a link.
type Handover struct {
	// HasLink reports whether this peer's interface for the virtual IP has a link.
	HasLink func() bool
	// Candidates returns the names of the other peers that could lead and have a link.
	Candidates func(context.Context) []string
	// Transfer makes the named peer the leader.
	Transfer func(ctx context.Context, name string) error
	Log      *slog.Logger
}

// Run checks the link until ctx ends, which must be when this peer stops leading.
func (h Handover) Run(ctx context.Context) {
	var streaks map[string]int // for each candidate, the checks in a row that found it
	for pause := linkCheckInterval; delay.Sleep(ctx, pause); {
		previous := streaks
		pause, streaks = linkCheckInterval, map[string]int{}
		if h.HasLink() {
			continue
		}
		for _, name := range h.Candidates(ctx) {
			if streaks[name] = previous[name] + 1; streaks[name] < linkChecksBeforeHandover {
				continue
			}
			pause = retryInterval
			h.Log.Warn("this peer lacks the link or the capabilities for the virtual IP; transferring the leadership", "to", name)
			err := h.Transfer(ctx, name)
			if err == nil || ctx.Err() != nil {
				break
			}
			h.Log.Warn("cannot transfer the leadership; retrying", "to", name, "error", err)
		}
	}
}
