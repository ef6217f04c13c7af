package readiness

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"
)

// syncTimeout is how long a request waits for the local store to catch up. It covers an election.
const syncTimeout = 8 * time.Second

// StoreSync guards reads of the local store. After a restart the store is empty, or as old as the last Raft snapshot,
// until a leader confirms the log.
type StoreSync struct {
	ReadIndex func(context.Context) error
	synced    atomic.Bool // the store has been current at least once in this process
}

// WaitUntilCurrent returns nil once the local store holds every write that was acknowledged before the call.
func (s *StoreSync) WaitUntilCurrent(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, syncTimeout)
	defer cancel()
	if err := s.ReadIndex(ctx); err != nil {
		return fmt.Errorf("this peer has not caught up with the cluster, or has no quorum (%w): see `controld status`", err)
	}
	s.synced.Store(true)
	return nil
}

// WaitForInitialSync is like WaitUntilCurrent, but accepts a store that has been current since the process started. It is for diagnostic
// reads, which must keep working when the quorum is lost.
func (s *StoreSync) WaitForInitialSync(ctx context.Context) error {
	if s.synced.Load() {
		return nil
	}
	return s.WaitUntilCurrent(ctx)
}
