package nodeagent

import (
	"context"
	"runtime"
	"sync"
	"time"
)

const (
	// leastTurns is how many of a kind the runtime makes at once on a host of few processors.
	leastTurns = 8
	// turnLasts is how long a turn holds up others: one that hangs does not do so for ever.
	turnLasts = time.Minute
)

// turns are for sandboxes and containers that the runtime is to make. When it is asked for more
// of them at once than it makes within a call's time, all run into that, and none is ever made.
//
// Each kind has its own. In one line a pod's container would wait for the sandboxes of all pods
// that came with it, and of a hundred the first would run little sooner than the last.
type turns chan struct{}

func newTurns() turns { return make(turns, max(leastTurns, 2*runtime.NumCPU())) }

// take waits for a turn, which done ends.
func (t turns) take(ctx context.Context) (done func(), err error) {
	select {
	case t <- struct{}{}:
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
	end := sync.OnceFunc(func() { <-t })
	late := time.AfterFunc(turnLasts, end)
	return func() { late.Stop(); end() }, nil
}
