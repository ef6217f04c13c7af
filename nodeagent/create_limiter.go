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
	// slotTimeout is how long a slot is held at most, so that a hung call does not block others forever.
	slotTimeout = time.Minute
)

// createLimiter limits how many sandboxes or containers the runtime creates concurrently. Without a limit, an
// overloaded runtime lets every call time out and creates nothing.
//
// Sandboxes and containers have separate limiters. In a single queue, a pod's container would wait for the sandboxes of
// all pods that arrived with it, and the first of a hundred pods would start hardly sooner than the last.
type createLimiter chan struct{}

func newCreateLimiter() createLimiter {
	return make(createLimiter, max(minConcurrentCreates, 2*runtime.NumCPU()))
}

// acquire waits for a free slot. Calling done releases it.
func (l createLimiter) acquire(ctx context.Context) (done func(), err error) {
	select {
	case l <- struct{}{}:
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
	release := sync.OnceFunc(func() { <-l })
	expiry := time.AfterFunc(slotTimeout, release)
	return func() { expiry.Stop(); release() }, nil
}
