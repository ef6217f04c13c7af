package controlplane

import (
	"context"
	"fmt"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/tripod-cluster/tripod/backup"
	"github.com/tripod-cluster/tripod/backup/etcddb"
	"github.com/tripod-cluster/tripod/controlplane/peer"
	"github.com/tripod-cluster/tripod/raftfsm"
)

// openBackups prepares the schedule of snapshots.
func (p *Peer) openBackups(reg prometheus.Registerer) (err error) {
	p.backups, err = backup.New(backup.Config{
		Dir: p.cfg.SnapshotDirectory, Interval: time.Duration(p.cfg.SnapshotInterval), Keep: p.cfg.SnapshotKeep,
		Store: p.store, Peer: p.id.ID, Origin: p.origin, Ready: p.caughtUp, Uploads: p.node.IsLeader,
		Destinations: p.cfg.SnapshotDestinations(), Verify: func(ctx context.Context, path string) (backup.Report, error) {
			return VerifySnapshot(ctx, p.cfg, path, false, nil)
		}, Log: p.log, Registerer: reg,
	})
	return err
}

// origin says what a snapshot of this peer's store tells of the cluster.
func (p *Peer) origin() etcddb.Origin {
	term, _, applied := p.node.Indexes()
	return p.originOf(&raftfsm.Offline{Cluster: p.node.ClusterID(), LastIndex: applied, LastTerm: term, Replaced: p.node.Replaced(), Members: p.node.Members(), Removed: p.node.Removed()})
}

// originOf describes a state of this peer for a snapshot that is taken now.
func (p *Peer) originOf(s *raftfsm.Offline) etcddb.Origin {
	o := etcddb.Origin{Cluster: s.Cluster, Taken: time.Now(), Program: p.version, Index: s.LastIndex, Term: s.LastTerm, Replaced: s.Replaced}
	for _, m := range s.Members {
		o.Members = append(o.Members, etcddb.Member{ID: uint64(m.ID), Name: m.Name, PeerURLs: []string{"https://" + m.PeerAddr}, ClientURLs: m.ClientURLs, Learner: !m.Voter})
	}
	for _, id := range s.Removed {
		o.Removed = append(o.Removed, uint64(id))
	}
	return o
}

// caughtUp tells whether the local store holds every acknowledged write. Comparing indexes would not do: a follower's
// commit index never exceeds the end of its own log, however far behind that is.
func (p *Peer) caughtUp() bool {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second) // a stop waits for this call
	defer cancel()
	return p.sync.current(ctx) == nil && p.node.ClusterID() != 0
}

// saveSnapshot takes a manual snapshot. A peer that cannot catch up refuses, unless allowStale is set: then it saves all
// that it has on disk.
func (p *Peer) saveSnapshot(ctx context.Context, allowStale bool) (peer.SavedSnapshot, error) {
	err := p.sync.current(ctx)
	if err == nil {
		f, err := p.backups.Save(backup.Manual)
		return peer.SavedSnapshot{File: f}, err
	}
	if !allowStale {
		return peer.SavedSnapshot{}, fmt.Errorf("no snapshot was taken: %w; try again, use another peer, or save what this peer has with --allow-stale", err)
	}
	local, err := p.node.LocalState(ctx)
	if err != nil {
		return peer.SavedSnapshot{}, fmt.Errorf("no snapshot was taken: read this peer's data: %w", err)
	}
	// An entry that was never committed can be replaced by another with the same index, so this snapshot must not claim
	// to contain the log up to any index: peers would give up their state for it after a restore.
	origin := p.originOf(local)
	origin.Index = 0
	f, err := p.backups.SaveStale(local.Store, origin)
	return peer.SavedSnapshot{File: f, Stale: true}, err
}

// runBackups takes snapshots until ctx ends.
func (p *Peer) runBackups(ctx context.Context) error { return p.backups.Run(ctx) }
