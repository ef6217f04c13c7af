// Package storespace keeps the store within the peers' memory.
//
// MemoryMonitor measures the peers' heaps, and Guard refuses new and growing objects before the memory or the quota runs
// out. Deletions, heartbeats and status updates continue. Neither stores anything, so both work right after a restart.
//
// Each peer derives a quota from its own memory, raises the NOSPACE alarm under its own ID when one of its writes would
// exceed it, and clears that alarm when there is room again. Every peer writes a Lease every few seconds, so the smallest
// quota applies to the cluster without any agreement between the peers, whatever their versions.
//
// The leader also limits the two things that grow with the write rate: Events and the history.
package storespace

import (
	"cmp"
	"context"
	"log/slog"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/controlplane/feature"
	"github.com/tripod-cluster/tripod/raftfsm"
	"github.com/tripod-cluster/tripod/store"
)

const (
	// minQuota is also the fixed quota of releases up to 0.1.0~991, so an upgrade never lowers the quota.
	minQuota = 4 << 30
	// maxQuota bounds the time that it takes to write, send and load a snapshot.
	maxQuota = 16 << 30

	checkInterval = 10 * time.Second
)

// QuotaFor returns the quota of a peer with the given memory, both in bytes. The quota counts uncompressed bytes, and
// leaves as much memory again for caches and garbage if nothing can be compressed.
func QuotaFor(memory uint64) int64 {
	const gib = 1 << 30
	return int64(min(max((memory/2+gib/2)/gib*gib, minQuota), maxQuota))
}

// Manager maintains the free space of the store. All fields are required.
type Manager struct {
	Store    *store.Store
	Proposer store.Proposer
	Self     raftfsm.PeerID
	Members  func() []raftfsm.Member
	// Quota is this peer's limit on Store.Size, in bytes.
	Quota  int64
	Memory *MemoryMonitor
	Log    *slog.Logger
}

// Run clears this peer's alarm whenever the store has room again, until ctx ends. An operator who deletes objects may not
// know about etcd alarms, or may have no etcdctl.
func (m *Manager) Run(ctx context.Context) error {
	return m.repeat(ctx, m.clearOwnAlarm)
}

func (m *Manager) repeat(ctx context.Context, check func(context.Context) error) error {
	ticker := time.NewTicker(checkInterval)
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-ticker.C:
		}
		checkCtx, cancel := context.WithTimeout(ctx, 3*checkInterval)
		err := check(checkCtx)
		cancel()
		if err != nil && ctx.Err() == nil {
			m.Log.Warn("cannot free space in the store or clear its NOSPACE alarm; retrying", "error", err)
		}
	}
}

func (m *Manager) hasRoom(quota int64) bool { return m.Store.Size() < quota/10*9 }

func (m *Manager) clearOwnAlarm(ctx context.Context) error {
	return m.clearAlarms(ctx, func(id raftfsm.PeerID) bool { return id == m.Self && m.hasRoom(m.Quota) })
}

// clearOtherAlarms covers the peers that cannot clear their own alarms, because they are down, removed, or run an older
// release.
func (m *Manager) clearOtherAlarms(ctx context.Context) error {
	return m.clearAlarms(ctx, func(id raftfsm.PeerID) bool {
		if _, member := m.memberName(id); member {
			return m.hasRoom(min(m.Quota, minQuota))
		}
		return m.hasRoom(m.Quota)
	})
}

func (m *Manager) clearAlarms(ctx context.Context, resolved func(raftfsm.PeerID) bool) error {
	for _, alarm := range m.Store.Alarms() {
		if alarm.Alarm != pb.AlarmType_NOSPACE || !resolved(raftfsm.PeerID(alarm.MemberID)) {
			continue
		}
		request := &pb.AlarmRequest{Action: pb.AlarmRequest_DEACTIVATE, MemberID: alarm.MemberID, Alarm: alarm.Alarm}
		if err := m.propose(ctx, &pb.InternalRaftRequest{Alarm: request}); err != nil {
			return err
		}
		if !m.Store.Full() {
			m.Log.Info("the store has free space again and accepts writes", "bytes", m.Store.Size())
		}
	}
	return nil
}

func (m *Manager) propose(ctx context.Context, request *pb.InternalRaftRequest) error {
	result, err := m.Proposer.Propose(ctx, request)
	return cmp.Or(err, result.Err)
}

func (m *Manager) memberName(id raftfsm.PeerID) (name string, member bool) {
	for _, member := range m.Members() {
		if member.ID == id {
			return member.Name, true
		}
	}
	return "", false
}

// Status returns the store's usage for `controld status`.
func (m *Manager) Status() *peer.SpaceStatus {
	status := &peer.SpaceStatus{Used: m.Store.Size(), Limit: m.Quota}
	for _, alarm := range m.Store.Alarms() {
		if alarm.Alarm != pb.AlarmType_NOSPACE {
			continue
		}
		status.Full = true
		if id := raftfsm.PeerID(alarm.MemberID); id != m.Self && m.hasRoom(m.Quota) {
			status.FullOn, _ = m.memberName(id)
		}
	}
	return status
}

// Metrics returns the collector of the quota.
func (m *Manager) Metrics() prometheus.Collector {
	quota := prometheus.NewGauge(prometheus.GaugeOpts{Name: "controld_store_quota_bytes", Help: "Size of the store at which this peer refuses writes, in bytes."})
	quota.Set(float64(m.Quota))
	return quota
}

// Feature keeps the store within its quota and within the memory of the peers.
func (m *Manager) Feature() feature.Feature {
	return feature.Feature{
		Tasks:       []feature.Task{{Name: "memory monitor", Run: m.Memory.Run}, {Name: "store quota", Run: m.Run}},
		LeaderTasks: []feature.LeaderTask{feature.ReadyAtOnce("store-space", m.Lead)},
		Metrics:     append(m.Memory.Metrics(), m.Metrics()),
		Warnings:    m.Memory.Warnings,
		Status:      func(s *peer.Status) { s.Space = m.Status() },
	}
}
