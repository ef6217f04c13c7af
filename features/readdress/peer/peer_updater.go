package peer

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/controlplane/feature"
	"github.com/tripod-cluster/tripod/features/readdress/addressmap"
)

const (
	checkInterval = time.Second
	// restartDelay lets the response to the request that brought a move leave before the sockets close.
	restartDelay = 250 * time.Millisecond
	// turnTimeout is how long a peer waits for each peer that restarts before it, because that one may be down for good.
	turnTimeout = time.Minute
)

// PeerUpdater shares the history with the other peers and applies it to this one. All exported fields are required.
type PeerUpdater struct {
	State *State
	Raft  Raft
	// Ready reports whether this peer serves the API.
	Ready func() bool
	// CheckNextStart returns the error with which a restart would fail.
	CheckNextStart func() error
	Log            *slog.Logger

	// These fields need State.requestMu.
	restarting   bool      // is set once the files are ready for a restart
	awaitedMove  string    // the ID of the move for which this peer last waited for its turn
	waitingSince time.Time // when that wait began
}

// Apply applies moves as they become due. It returns true when controld must restart, and false when ctx ends.
func (u *PeerUpdater) Apply(ctx context.Context) (restart bool) {
	for ctx.Err() == nil {
		stored, changed := u.State.watch()
		restart, err := u.applyDue(ctx)
		if restart {
			pause(ctx, nil, restartDelay, true)
			return true
		}
		problem := ""
		if err != nil {
			problem = err.Error()
		} else if hasPendingEdits(u.State.dir) {
			problem = "the files in /etc/controld were not updated: run `controld readdress-files` there, and restart controld"
		}
		if problem != "" && problem != u.State.Problem() {
			u.Log.Warn("cannot apply the address change", "error", problem)
		}
		u.State.setCondition(u.Ready, problem)
		pause(ctx, changed, checkInterval, len(stored.pending()) > 0 || problem != "")
	}
	return false
}

func (u *PeerUpdater) applyDue(ctx context.Context) (restart bool, err error) {
	u.State.requestMu.Lock()
	defer u.State.requestMu.Unlock()
	pending := u.State.get().pending()
	if len(pending) == 0 || u.restarting {
		return u.restarting, nil
	}
	own, err := u.State.hostAddresses()
	if err != nil {
		return false, err
	}
	running := u.State.identity
	due := dueMoves(pending, running.ID, running.Address, own, memberAddresses(u.Raft))
	if len(due) == 0 {
		return false, nil
	}
	address, vip := addressAfter(due, running.ID, running.Address), vipAfter(due, running.ID, running.Cluster.VIP)
	// The files of a peer that joined after a move may use its old addresses for another purpose.
	mappings := mappingsOf(slices.DeleteFunc(slices.Clone(due), func(m move) bool { return m.Peers[running.ID] == transition{} }))
	restart = address != running.Address || vip != running.Cluster.VIP
	if restart {
		// A peer whose host has moved cannot serve until it restarts, and the others may need it for a quorum.
		if !slices.ContainsFunc(due, move.movesPeer) && !u.hasTurn(ctx, due[len(due)-1]) {
			return false, nil
		}
		if err := u.prepareRestart(address, vip, mappings); err != nil {
			return false, err
		}
	}
	err = u.State.markApplied(due)
	u.restarting = restart && err == nil
	return u.restarting, err
}

// hasTurn lets the peers restart in the order of their names, so that the API stays available. It does not use the
// disruption lock, which needs a quorum and is refused for as long as one of three peers is down.
func (u *PeerUpdater) hasTurn(ctx context.Context, m move) bool {
	if u.awaitedMove != m.ID {
		u.awaitedMove, u.waitingSince = m.ID, time.Now()
	}
	peers := u.State.exchangeWithAll(ctx, u.Raft, u.Raft.Members(), nil)
	position := slices.IndexFunc(peers, func(p peerView) bool { return p.id == u.State.identity.ID })
	if time.Since(u.waitingSince) >= time.Duration(position)*turnTimeout || !slices.ContainsFunc(peers, func(p peerView) bool { return p.Serving }) {
		return true
	}
	return !slices.ContainsFunc(peers[:position], func(p peerView) bool { return !p.Serving || p.hasPending(m) })
}

// prepareRestart writes the files from which the next process takes its addresses.
func (u *PeerUpdater) prepareRestart(address, vip string, mappings []addressmap.Mapping) error {
	if err := u.CheckNextStart(); err != nil {
		return fmt.Errorf("controld would not start again: %w", err)
	}
	err := feature.UpdateIdentity(u.State.dir, func(identity *peer.Identity) error {
		identity.Address, identity.Cluster.VIP = address, vip
		return requestEdits(u.State.dir, *identity, mappings)
	})
	if err != nil {
		return err
	}
	u.State.setCondition(nil, "")
	u.Log.Info("restarting this peer with its new addresses", "address", address, "vip", vip)
	return nil
}

// pause waits for a change or the end of ctx. If poll is set, it waits at most for the interval.
func pause(ctx context.Context, changed <-chan struct{}, interval time.Duration, poll bool) {
	var elapsed <-chan time.Time
	if poll {
		elapsed = time.After(interval)
	}
	select {
	case <-ctx.Done():
	case <-changed:
	case <-elapsed:
	}
}
