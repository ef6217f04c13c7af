package operations

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/tripod-cluster/tripod/api/operation"
	"github.com/tripod-cluster/tripod/internal/host/delay"
	"github.com/tripod-cluster/tripod/internal/records"
	"github.com/tripod-cluster/tripod/raftfsm"
)

const (
	lockFormat    = 1
	keyPrefix     = "/tripod/operations/"
	admissionKey  = keyPrefix + "admission"
	disruptionKey = keyPrefix + "disruption"

	admissionExpiry = time.Minute
	// disruptionExpiry is enough for a peer to stop. From then on, operation.MayStop counts it as down.
	disruptionExpiry = 10 * time.Minute
	storeTimeout     = 20 * time.Second
)

// holder is the stored value of a lock. A free lock has no Kind.
type holder struct {
	Format  int            `json:"format"`
	Cluster uint64         `json:"cluster,string"`
	Kind    operation.Kind `json:"kind,omitempty"`
	Peer    string         `json:"peer,omitempty"`
	Step    string         `json:"step,omitempty"`
}

func (r *Registry) newHolder(kind operation.Kind, peer, step string) holder {
	return holder{Format: lockFormat, Cluster: r.Raft.ClusterID(), Kind: kind, Peer: peer, Step: step}
}

// readLock treats a damaged value as a free lock. The version is read first, so it never guards an outdated value.
func (r *Registry) readLock(key string) (h holder, version records.Version) {
	version, _ = r.Records.Get(key, nil) // After an error, the guarded write fails.
	if _, err := r.Records.Get(key, &h); err != nil {
		return holder{}, version
	}
	return h, version
}

// holds reports whether h still holds the lock. A step that this peer cannot look up holds it until it expires.
func (r *Registry) holds(ctx context.Context, key string, h holder) bool {
	isMember := slices.ContainsFunc(r.Raft.Members(), func(m raftfsm.Member) bool { return m.Name == h.Peer })
	if h.Kind == "" || h.Cluster != r.Raft.ClusterID() || !isMember {
		return false
	}
	if key == admissionKey || h.Format > lockFormat || r.Sources[h.Kind] == nil {
		return true
	}
	unfinished, err := r.List(ctx, h.Kind)
	return err != nil || slices.ContainsFunc(unfinished, func(s operation.Status) bool { return slices.Contains(s.Steps, h.Step) })
}

// release keeps the key, because a guard on a missing key would not notice that the lock was held in between.
func (r *Registry) release(ctx context.Context, lock records.Version) error {
	return r.Records.Write(ctx, map[string]any{lock.Key: holder{Format: lockFormat}}, lock)
}

// Run releases void and expired locks until ctx ends. Every peer runs it.
func (r *Registry) Run(ctx context.Context) error {
	var watching sync.WaitGroup
	watching.Go(func() { r.watchLock(ctx, admissionKey, admissionExpiry) })
	watching.Go(func() { r.watchLock(ctx, disruptionKey, disruptionExpiry) })
	watching.Wait()
	return nil
}

// watchLock measures the age of a lock on this process's monotonic clock, so the peers' clocks need not agree.
func (r *Registry) watchLock(ctx context.Context, key string, expiry time.Duration) {
	changed := r.Records.Changes(ctx, keyPrefix)
	var seen records.Version
	var seenAt time.Time
	for ctx.Err() == nil {
		h, version := r.readLock(key)
		if h.Kind == "" {
			select {
			case <-ctx.Done():
			case <-changed:
			}
			continue
		}
		if version != seen {
			seen, seenAt = version, time.Now()
		}
		attempt, cancel := context.WithTimeout(ctx, storeTimeout)
		if r.Records.ReadIndex(attempt) == nil && (time.Since(seenAt) >= expiry || !r.holds(attempt, key, h)) {
			_ = r.release(attempt, version) // The next pass tries again.
		}
		cancel()
		delay.Sleep(ctx, pollInterval)
	}
}
