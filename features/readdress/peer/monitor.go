package peer

import (
	"context"
	"slices"
	"time"

	"github.com/tripod-cluster/tripod/raftfsm"
)

const (
	// shareInterval applies while a peer lacks the history or has other settings, and compareInterval otherwise.
	shareInterval   = 3 * time.Second
	compareInterval = 20 * time.Second
	// settleTime is how long the peers' settings may differ, because the peers do not restart at the same moment.
	settleTime = 10 * time.Second
)

// Monitor shares the history with the other peers and compares their settings with this peer's. It returns true when
// controld must restart, and false when ctx ends.
func (u *PeerUpdater) Monitor(ctx context.Context) (restart bool) {
	known := map[string]history{}
	var differSince time.Time
	for ctx.Err() == nil {
		stored, changed := u.State.watch()
		unsettled := memberAddresses(u.Raft)[u.State.identity.ID] == ""
		peers := u.State.exchangeWithAll(ctx, u.Raft, u.Raft.Members(), nil)
		for _, p := range peers {
			if p.err == nil {
				known[p.id] = p.History
			}
			theirs, answered := known[p.id]
			unsettled = unsettled || !answered || stored.History.supersedes(theirs)
		}
		if restart, err := u.adoptRestoredVIP(peers); err != nil {
			u.Log.Warn("cannot adopt the virtual IP of the restored cluster; retrying", "error", err)
		} else if restart {
			return true
		}
		switch warnings := compareSettings(peers); {
		case len(warnings) == 0:
			differSince = time.Time{}
			u.State.setComparison(nil)
		case differSince.IsZero():
			differSince = time.Now()
		case time.Since(differSince) >= settleTime:
			u.State.setComparison(warnings)
			u.yieldToMajority(ctx, peers)
		}
		interval := compareInterval
		if unsettled || !differSince.IsZero() {
			interval = shareInterval
		}
		pause(ctx, changed, interval, true)
	}
	return false
}

// yieldToMajority transfers the leadership if a majority has another virtual IP, which only a leader can announce. The
// successor needs a link for it, or it would hand the leadership back.
func (u *PeerUpdater) yieldToMajority(ctx context.Context, peers []peerView) {
	i := slices.IndexFunc(peers, func(p peerView) bool {
		return p.Serving && !p.nonvoter && p.Settings != nil && p.Settings.VIPLink && p.Settings.VIP != u.State.identity.Cluster.VIP &&
			isMajority(peers, func(other peerView) bool { return other.Settings != nil && other.Settings.VIP == p.Settings.VIP })
	})
	if i < 0 || !u.Raft.IsLeader() {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	u.Log.Info("transferring the leadership, because a majority of the peers has another virtual IP", "to", peers[i].Name)
	if err := u.transferLeadership(ctx, peers[i]); err != nil {
		u.Log.Warn("cannot transfer the leadership; retrying", "error", err)
	}
}

func (u *PeerUpdater) transferLeadership(ctx context.Context, to peerView) error {
	successor, err := raftfsm.ParsePeerID(to.id)
	if err != nil {
		return err
	}
	return u.Raft.TransferLeadership(ctx, successor)
}
