package peer

import (
	"context"
	"errors"
	"fmt"
	"time"
)

const replacementCheckInterval = 5 * time.Second

// Probe reports whether a server with this peer's Raft ID listens at an address.
type Probe func(ctx context.Context, address string) bool

// CheckNotReplaced fails if a copy of this peer has completed a move that is pending here. That happens when a peer is
// moved by copying its disk, and the original boots again. Two hosts with one Raft ID could vote twice.
//
// The finding is stored, so that this host does not start while the copy restarts. It ends if this host gets the new address.
func (s *State) CheckNotReplaced(ctx context.Context, answersAt Probe) error {
	stored := s.get()
	copyAt := stored.CopySeenAt
	for _, m := range stored.pending() {
		if t := m.Peers[s.identity.ID]; copyAt == "" && t.changes() && answersAt(ctx, t.To) {
			copyAt = t.To
		}
	}
	if copyAt == "" {
		return nil
	}
	// The addresses are read after the probe, because this host may just have received the new one.
	own, err := s.hostAddresses()
	if err != nil {
		return err
	}
	if has(own, copyAt) {
		return s.recordCopy("")
	}
	return errors.Join(fmt.Errorf("peer %s has moved to another host at %s, so this host is an outdated copy: run `controld reset --yes` on this host", s.identity.Name, copyAt), s.recordCopy(copyAt))
}

// WatchReplacement repeats CheckNotReplaced while a move is pending, until that fails or ctx ends.
func (s *State) WatchReplacement(ctx context.Context, answersAt Probe) error {
	for ctx.Err() == nil {
		stored, changed := s.watch()
		if err := s.CheckNotReplaced(ctx, answersAt); err != nil {
			return err
		}
		pause(ctx, changed, replacementCheckInterval, len(stored.pending()) > 0)
	}
	return nil
}
