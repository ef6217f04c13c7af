package nodefeed

import (
	"context"
	"sync"
	"time"
)

// maxBatchWrites limits the work that another request can find ahead of it.
const maxBatchWrites = 32

// writeBatcher makes writes start together, so that they share Raft rounds and disk writes.
type writeBatcher struct {
	mu      sync.Mutex
	filling context.Context // ends when the current batch starts
	start   context.CancelFunc
	size    int
}

// wait returns at the next multiple of interval, or when the batch is full. The wall clock lets peers with synchronized
// clocks share Raft rounds, and cannot lengthen the delay.
func (b *writeBatcher) wait(interval time.Duration) {
	b.mu.Lock()
	if b.filling == nil || b.filling.Err() != nil {
		now := time.Now()
		b.filling, b.start = context.WithTimeout(context.Background(), interval-now.Sub(now.Truncate(interval)))
		b.size = 0
	}
	if b.size++; b.size == maxBatchWrites {
		b.start()
	}
	started := b.filling.Done()
	b.mu.Unlock()
	<-started
}
