package readiness

import (
	"context"
	"log/slog"
	"time"

	"github.com/tripod-cluster/tripod/internal/host/delay"
	"github.com/tripod-cluster/tripod/raftfsm"
)

const (
	// firstHandoverDelay gives a peer that has handed over the leadership because it stops the time to become unready.
	firstHandoverDelay = time.Second
	// handoverInterval is the time between a starting leader's attempts to find a successor. It spares a cluster whose
	// peers all start at once from a transfer.
	handoverInterval = 5 * time.Second
	// handoverRetryInterval spaces failed transfers further, because the leader accepts no writes during an attempt.
	handoverRetryInterval = 15 * time.Second
	transferTimeout       = 10 * time.Second
)

// Handover moves the leadership away from a peer that has not become ready since it started. Such a leader runs no
// scheduler or controller, and does not hold the virtual IP. A leader that has been ready once stays, because load alone
// can make its readiness checks fail, and must not cause an election.
type Handover struct {
	// HasBeenReady reports whether this peer has been ready at any time since it started.
	HasBeenReady func() bool
	// Successors returns the other peers that are ready and could lead.
	Successors func(context.Context) []raftfsm.Member
	// Transfer makes a peer the leader.
	Transfer func(context.Context, raftfsm.PeerID) error
	Log      *slog.Logger
}

// Run returns nil when ctx ends, which must be when this peer stops leading.
func (h Handover) Run(ctx context.Context) error {
	for pause := firstHandoverDelay; !h.HasBeenReady(); {
		if !delay.Sleep(ctx, pause) {
			return nil
		}
		pause = handoverInterval
		if h.attempt(ctx) {
			pause = handoverRetryInterval
		}
	}
	<-ctx.Done()
	return nil
}

// attempt tries the successors in turn until one leads, and reports whether it tried any.
func (h Handover) attempt(ctx context.Context) (tried bool) {
	for _, to := range h.Successors(ctx) {
		if h.HasBeenReady() {
			break
		}
		tried = true
		h.Log.Warn("this peer leads but has not become ready; transferring the leadership to a ready peer", "to", to.Name)
		transferCtx, cancel := context.WithTimeout(ctx, transferTimeout)
		err := h.Transfer(transferCtx, to.ID)
		cancel()
		if err == nil || ctx.Err() != nil {
			break
		}
		h.Log.Warn("cannot transfer the leadership; retrying", "to", to.Name, "error", err)
	}
	return tried
}
