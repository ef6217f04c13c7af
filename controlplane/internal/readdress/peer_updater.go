package readdress

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/tripod-cluster/tripod/controlplane/internal/feature"
	"github.com/tripod-cluster/tripod/controlplane/peer"
	"github.com/tripod-cluster/tripod/internal/readdress/addressmap"
)

const (
	checkInterval = time.Second
	// restartDelay lets the response to the request that brought a move leave before the sockets close.
	restartDelay = 250 * time.Millisecond
)

// PeerUpdater shares the history with the other peers and applies it to this one. All exported fields are required.
type PeerUpdater struct {
	State  *State
	Raft   Raft
	Config peer.Config
	// Ready reports whether this peer serves the API.
	Ready func() bool
	// CheckNextStart returns the error with which a restart would fail.
	CheckNextStart func() error
	Log            *slog.Logger

	restarting bool // is set once the files are ready for a restart, and needs State.requestMu
}

// Apply applies moves as they become due. It returns true when controld must restart, and false when ctx ends.
func (u *PeerUpdater) Apply(ctx context.Context) (restart bool) {
	for ctx.Err() == nil {
		stored, changed := u.State.watch()
		restart, err := u.applyDue()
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

func (u *PeerUpdater) applyDue() (restart bool, err error) {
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
	restart = address != running.Address || vip != running.Cluster.VIP ||
		slices.ContainsFunc(u.Config.LoadBalancerAddresses, func(r string) bool { return translateAll(mappings)(r) != r })
	if restart {
		if err := u.prepareRestart(address, vip, mappings); err != nil {
			return false, err
		}
	}
	err = u.State.markApplied(due)
	u.restarting = restart && err == nil
	return u.restarting, err
}

// prepareRestart writes the files from which the next process takes its addresses.
func (u *PeerUpdater) prepareRestart(address, vip string, mappings []addressmap.Mapping) error {
	if err := u.CheckNextStart(); err != nil {
		return fmt.Errorf("controld would not start again: %w", err)
	}
	err := feature.UpdateIdentity(u.State.dir, func(identity *peer.Identity) error {
		identity.Address, identity.Cluster.VIP = address, vip
		return requestEdits(u.State.dir, *identity, u.Config.LoadBalancerAddresses, mappings)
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
