package nodefeed

import (
	"context"
	"fmt"
	"maps"
	"sync"
	"sync/atomic"
	"time"
)

const (
	quorumTimeout  = 2 * time.Second
	catchUpTimeout = 8 * time.Second
	// A comparison with the store visits every Node. This pause between comparisons keeps their share of the CPU
	// independent of the cluster's size.
	comparisonPausePerNode = 20 * time.Microsecond
	minComparisonPause     = 5 * time.Millisecond
)

// Store is a peer's local copy of the replicated store.
type Store interface {
	// ReadIndex blocks until the copy has all writes that were committed before the call. It needs a quorum.
	ReadIndex(ctx context.Context) error
	// Revision returns the copy's revision.
	Revision() int64
	// NodeRevisions returns the revision of each Node's last write by name, and the revision at which it read them.
	NodeRevisions() (map[string]int64, int64, error)
}

// barrier delays new streams until the publisher has caught up with the store.
type barrier struct {
	store     Store
	publisher *publisher
	reached   atomic.Int64 // the publisher has the events of all writes up to this revision

	mu                  sync.Mutex // held during a check
	checkBegan          time.Time
	quorumErr, cacheErr error // the results of that check
	nextComparison      time.Time
}

// wait returns nil once the publisher's state is not older than that of a node at the given revision. A node that has
// nothing yet gets the current state if there is a quorum, and otherwise this peer's.
func (b *barrier) wait(revision int64) error {
	if revision > 0 && revision <= b.reached.Load() {
		return nil
	}
	calledAt := time.Now()
	b.mu.Lock()
	defer b.mu.Unlock()
	if !b.checkBegan.After(calledAt) { // Callers share a check, because all nodes of a failed peer reconnect at once.
		time.Sleep(time.Until(b.nextComparison))
		b.checkBegan = time.Now()
		ctx, cancel := context.WithTimeout(context.Background(), quorumTimeout)
		defer cancel()
		b.quorumErr = b.store.ReadIndex(ctx)
		b.cacheErr = b.catchUp()
	}
	if b.cacheErr == nil && b.quorumErr != nil && revision > b.reached.Load() {
		return fmt.Errorf("it is at revision %d, the node is at %d, and no quorum answers: %w", b.reached.Load(), revision, b.quorumErr)
	}
	return b.cacheErr
}

// catchUp waits until each Node has matched the store once. The newest event alone would not prove that, because an
// informer that lists again delivers its events in the order of names.
func (b *barrier) catchUp() error {
	deadline := time.Now().Add(catchUpTimeout)
	waiting, revision, err := b.compare()
	for err == nil && len(waiting) > 0 {
		if time.Now().After(deadline) {
			return fmt.Errorf("%d cached Nodes are older than revision %d", len(waiting), revision)
		}
		time.Sleep(time.Until(b.nextComparison))
		var lagging map[string]bool
		lagging, _, err = b.compare()
		maps.DeleteFunc(waiting, func(name string, _ bool) bool { return !lagging[name] })
	}
	if err == nil {
		b.reached.Store(revision)
	}
	return err
}

func (b *barrier) compare() (lagging map[string]bool, revision int64, err error) {
	stored, revision, err := b.store.NodeRevisions()
	if err != nil {
		return nil, 0, fmt.Errorf("read the revisions of the Nodes: %w", err)
	}
	b.nextComparison = time.Now().Add(max(minComparisonPause, time.Duration(len(stored))*comparisonPausePerNode))
	return b.publisher.lagging(stored, revision), revision, nil
}
