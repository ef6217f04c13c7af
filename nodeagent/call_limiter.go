package nodeagent

import (
	"context"
	"runtime"
	"sync"
	"time"
)

// minConcurrentCalls is the concurrency limit on hosts with few CPUs.
const minConcurrentCalls = 8

// callLimiter queues one kind of call to the container runtime.
type callLimiter struct {
	slots chan struct{}
	// maxHoldTime is how long a slot is held at most, so that a hung call does not block others forever.
	maxHoldTime time.Duration
}

func newCallLimiter(maxHoldTime time.Duration) callLimiter {
	return callLimiter{make(chan struct{}, max(minConcurrentCalls, 2*runtime.NumCPU())), maxHoldTime}
}

// newCreationLimiter limits how many sandboxes or containers the runtime creates concurrently. Without a limit, an
// overloaded runtime lets every call time out and creates nothing.
//
// Sandboxes and containers have separate limiters. In a single queue, a pod's container would wait for the sandboxes of
// all pods that arrived with it, and the first of a hundred pods would start hardly sooner than the last.
func newCreationLimiter() callLimiter { return newCallLimiter(time.Minute) }

// newTeardownLimiter orders the calls that stop sandboxes, and that remove sandboxes and containers. Without it, pods that
// are deleted together all finish last. The hold time is short, because one dead storage server can hang the calls of many
// pods, and the other pods must still stop and restart.
func newTeardownLimiter() callLimiter { return newCallLimiter(2 * time.Second) }

// acquire waits for a free slot. Calling done releases it.
func (l callLimiter) acquire(ctx context.Context) (done func(), err error) {
	select {
	case l.slots <- struct{}{}:
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
	release := sync.OnceFunc(func() { <-l.slots })
	expiry := time.AfterFunc(l.maxHoldTime, release)
	return func() { expiry.Stop(); release() }, nil
}
