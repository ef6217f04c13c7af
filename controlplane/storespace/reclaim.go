package storespace

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/tripod-cluster/tripod/store"
)

const (
	// Both Event APIs store their objects in this range.
	eventsStart, eventsEnd = "/registry/events/", "/registry/events0"
	maxEventBytes          = 256 << 20
	deletionsPerRequest    = 500

	// The history may take minHistoryLimit bytes or an eighth of the current values, whichever is more.
	minHistoryLimit = 512 << 20
	// minHistoryAge gives clients time to resume a watch or to finish a paginated list, unless the history is large
	// and objects are being refused.
	minHistoryAge = time.Minute

	// On small peers, Events and the history are limited to these fractions of the memory instead.
	eventDivisor, historyDivisor = 32, 16
)

// Lead deletes excess Events, compacts excess history and clears the alarms of other peers, until ctx ends. Only the
// leader runs it.
func (m *Manager) Lead(ctx context.Context) error {
	var revisions revisionSamples
	var previous int64 // the revision at the last check
	return m.repeat(ctx, func(ctx context.Context) error {
		oldEnough := revisions.add(time.Now(), m.Store.Revision())
		u := m.Memory.usage()
		if u.pressure() != noPressure && m.Store.HistorySize() > u.share(2*historyDivisor, minHistoryLimit/4) {
			oldEnough = previous
		}
		previous = m.Store.Revision()
		return errors.Join(m.limitHistory(ctx, u, oldEnough), m.clearOtherAlarms(ctx), m.limitEvents(ctx, u.share(eventDivisor, maxEventBytes)))
	})
}

// revisionSamples records the store's revision over the last minHistoryAge, oldest first.
type revisionSamples []revisionSample

type revisionSample struct {
	at       time.Time
	revision int64
}

// add records a sample. It returns the newest revision that has reached minHistoryAge since the last call, or 0.
func (s *revisionSamples) add(now time.Time, revision int64) (oldEnough int64) {
	*s = append(*s, revisionSample{now, revision})
	for now.Sub((*s)[0].at) >= minHistoryAge {
		oldEnough, *s = (*s)[0].revision, (*s)[1:]
	}
	return oldEnough
}

// limitHistory compacts the older half of the history if it is too large, and as much as possible if that relieves a
// nearly full store. It never compacts beyond the revision oldEnough.
func (m *Manager) limitHistory(ctx context.Context, u usage, oldEnough int64) error {
	history, compacted := m.Store.HistorySize(), max(m.Store.CompactRevision(), 0)
	var target int64
	switch {
	case m.Store.Full(), u.memoryPressure() != noPressure, !m.hasRoom(m.Quota) && history > m.Quota/100:
		target = oldEnough
	case history > max(u.share(historyDivisor, minHistoryLimit), (m.Store.Size()-history)/8):
		target = min(oldEnough, compacted+(m.Store.Revision()-compacted+1)/2)
	}
	if target <= compacted {
		return nil
	}
	err := m.propose(ctx, &pb.InternalRaftRequest{Compaction: &pb.CompactionRequest{Revision: target}})
	if err != nil && !errors.Is(err, rpctypes.ErrGRPCCompacted) { // The periodic compaction may have gone further.
		return fmt.Errorf("compact the history: %w", err)
	}
	m.Log.Debug("compacted the store early because of its size", "revision", target, "historyBytes", history)
	return nil
}

// limitEvents deletes the least recently written Events if all Events exceed limit bytes, down to 90% of it. Refusing new
// Events instead would hide the ones that explain a current problem.
func (m *Manager) limitEvents(ctx context.Context, limit int64) error {
	if m.Store.Size() <= limit {
		return nil
	}
	var events []*store.Version
	var size int64
	err := m.Store.Scan([]byte(eventsStart), []byte(eventsEnd), 0, func(event *store.Version) bool {
		events, size = append(events, event), size+event.Size()
		return true
	})
	if err != nil || size <= limit {
		return err
	}
	slices.SortFunc(events, func(a, b *store.Version) int { return cmp.Compare(a.ModRevision(), b.ModRevision()) })
	excess := 0
	for ; size > limit/10*9; excess++ {
		size -= events[excess].Size()
	}
	for batch := range slices.Chunk(events[:excess], deletionsPerRequest) {
		txn := &pb.TxnRequest{}
		for _, event := range batch {
			deletion := &pb.DeleteRangeRequest{Key: []byte(event.Key())}
			txn.Success = append(txn.Success, &pb.RequestOp{Request: &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: deletion}})
		}
		if err := m.propose(ctx, &pb.InternalRaftRequest{Txn: txn}); err != nil {
			return fmt.Errorf("delete the oldest Events: %w", err)
		}
	}
	m.Log.Info("deleted the oldest Events before their expiry, because Events exceeded their size limit", "deleted", excess, "limitBytes", limit)
	return nil
}
