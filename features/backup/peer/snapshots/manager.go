package snapshots

import (
	"context"
	"fmt"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/api/snapshotapi"
	"github.com/tripod-cluster/tripod/controlplane/feature"
	"github.com/tripod-cluster/tripod/controlplane/seal"
	"github.com/tripod-cluster/tripod/etcdapi/etcddb"
	"github.com/tripod-cluster/tripod/features/backup/snapshot"
	"github.com/tripod-cluster/tripod/internal/hostapi"
	"github.com/tripod-cluster/tripod/raftfsm"
)

// Manager owns the snapshot schedule, and makes sure that the store has caught up before a snapshot is taken.
type Manager struct {
	*feature.Peer
	schedule *snapshot.Schedule
}

// New returns a Manager. It fills in the Settings, Origin, Ready and Uploads fields of schedule.
func New(p *feature.Peer, schedule snapshot.Config) (*Manager, error) {
	m := &Manager{Peer: p}
	schedule.Origin, schedule.Ready, schedule.Uploads = m.Origin, m.storeCaughtUp, p.Raft.IsLeader
	schedule.Settings = m.settings
	var err error
	if m.schedule, err = snapshot.New(schedule); err != nil {
		return nil, err
	}
	return m, nil
}

func (m *Manager) settings() (snapshot.Settings, <-chan struct{}) {
	config, changed := m.CurrentConfig()
	settings := snapshot.Settings{Interval: time.Duration(config.SnapshotInterval), Keep: config.SnapshotKeep}
	if !m.Identity.Alone { // A restore drill must not store or delete snapshots at production's destinations.
		settings.Destinations = snapshot.Destinations(&config)
	}
	return settings, changed
}

// Status returns the state of the schedule for `controld status`.
func (m *Manager) Status() []snapshotapi.PlaceStatus { return m.schedule.Status() }

// SaveCurrent takes a manual snapshot once the store has caught up. Unlike Save, its errors do not suggest --allow-stale.
func (m *Manager) SaveCurrent(ctx context.Context) (snapshotapi.File, error) {
	if err := m.Sync.WaitUntilCurrent(ctx); err != nil {
		return snapshotapi.File{}, err
	}
	return m.schedule.Save(snapshotapi.Manual)
}

// Origin returns the cluster metadata to record in a snapshot that is taken now.
func (m *Manager) Origin() etcddb.Origin {
	term, _, applied := m.Raft.Indexes()
	return m.snapshotOrigin(&raftfsm.Offline{Cluster: m.Raft.ClusterID(), LastIndex: applied, LastTerm: term, Replaced: m.Raft.Replaced(), Members: m.Raft.Members(), Removed: m.Raft.Removed()})
}

// snapshotOrigin describes a state of this peer for a snapshot that is taken now.
func (m *Manager) snapshotOrigin(s *raftfsm.Offline) etcddb.Origin {
	o := etcddb.Origin{Cluster: s.Cluster, Taken: time.Now(), Program: m.Version, Index: s.LastIndex, Term: s.LastTerm, Replaced: s.Replaced}
	for _, member := range s.Members {
		o.Members = append(o.Members, etcddb.Member{ID: uint64(member.ID), Name: member.Name, PeerURLs: []string{"https://" + member.PeerAddr}, ClientURLs: member.ClientURLs, Learner: !member.Voter})
	}
	for _, id := range s.Removed {
		o.Removed = append(o.Removed, uint64(id))
	}
	return o
}

// storeCaughtUp reports whether the local store holds every acknowledged write. Comparing indexes is not enough: a
// follower's commit index never exceeds the end of its own log, however far behind that is.
func (m *Manager) storeCaughtUp() bool {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second) // short, because shutdown waits for this call
	defer cancel()
	return m.Sync.WaitUntilCurrent(ctx) == nil && m.Raft.ClusterID() != 0
}

// Save takes a manual snapshot. A peer that cannot catch up refuses, unless allowStale is set: then it saves all
// that it has on disk.
func (m *Manager) Save(ctx context.Context, allowStale bool) (peer.SavedSnapshot, error) {
	err := m.Sync.WaitUntilCurrent(ctx)
	if err == nil {
		f, err := m.schedule.Save(snapshotapi.Manual)
		return peer.SavedSnapshot{File: f}, err
	}
	if !allowStale {
		return peer.SavedSnapshot{}, fmt.Errorf("no snapshot was taken: %w; try again, use another peer, or save what this peer has with --allow-stale", err)
	}
	local, err := m.Raft.LocalState(ctx)
	if err != nil {
		return peer.SavedSnapshot{}, fmt.Errorf("no snapshot was taken: read this peer's data: %w", err)
	}
	// An entry that was never committed can be replaced by another with the same index, so this snapshot must not claim
	// to contain the log up to any index: peers would give up their state for it after a restore.
	origin := m.snapshotOrigin(local)
	origin.Index = 0
	f, err := m.schedule.SaveStale(local.Store, origin)
	return peer.SavedSnapshot{File: f, Stale: true}, err
}

// Run takes scheduled snapshots until ctx is cancelled.
func (m *Manager) Run(ctx context.Context) error { return m.schedule.Run(ctx) }

// warnings reports copies that the loss of the peers would make useless.
func (m *Manager) warnings() []health.Warning {
	if settings, _ := m.settings(); len(settings.Destinations) == 0 {
		return nil
	}
	found, err := m.Store.Range(&pb.RangeRequest{Key: []byte(seal.Key)})
	if err != nil || len(found.Kvs) == 0 {
		return nil
	}
	document, err := seal.OpenAsPeer(m.PKI, found.Kvs[0].Value)
	if err != nil || len(document.Recovery) > 0 { // The status of the CAs reports the error.
		return nil
	}
	return []health.Warning{health.New(health.SnapshotsFailing, "", "snapshots: nobody can decrypt the copies on other machines if all peers are lost: run `controld recovery-key`")}
}

// Feature takes snapshots on schedule and on request.
func (m *Manager) Feature() feature.Feature {
	return feature.Feature{
		Tasks: []feature.Task{{Name: "snapshots", Run: m.Run}},
		Routes: []hostapi.Handler{hostapi.Handle(peer.SaveSnapshotRoute, func(ctx context.Context, q peer.SnapshotQuery) (peer.SavedSnapshot, error) {
			return m.Save(ctx, q.AllowStale)
		})},
		Warnings: m.warnings,
		Status:   func(s *peer.Status) { s.Snapshots = m.Status() },
	}
}
