package nodeagent

import (
	"context"
	"runtime"
	"sync"
	"time"
)

const (
	// minConcurrentCreates is the concurrency limit on hosts with few CPUs.
	minConcurrentCreates = 8
	// maxSlotHoldTime is how long a slot is held at most, so that a hung call does not block others forever.
	maxSlotHoldTime = time.Minute
)

// creationLimiter limits how many sandboxes or containers the runtime creates concurrently. Without a limit, an
// overloaded runtime lets every call time out and creates nothing.
//
// Sandboxes and containers have separate limiters. In a single queue, a pod's container would wait for the sandboxes of
// all pods that arrived with it, and the first of a hundred pods would start hardly sooner than the last.
type creationLimiter chan struct{}

func newCreationLimiter() creationLimiter {
	return make(creationLimiter, max(minConcurrentCreates, 2*runtime.NumCPU()))
}

// acquire waits for a free slot. Calling done releases it.
func (l creationLimiter) acquire(ctx context.Context) (done func(), err error) {
	select {
	case l <- struct{}{}:
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
	release := sync.OnceFunc(func() { <-l })
	expiry := time.AfterFunc(maxSlotHoldTime, release)
	return func() { expiry.Stop(); release() }, nil
}
