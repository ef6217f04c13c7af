package runtime

import (
	"cmp"
	"context"
	"slices"
	"time"
)

// A controller that starts reconciles all of its objects. If all controllers did so at once in a large cluster, they would
// take the CPU from the scheduler and the API.
const (
	concurrentStarts = 2
	// maxStartDuration is how long a slow or stuck controller delays the next one.
	maxStartDuration = 500 * time.Millisecond
	// longQueue is the number of queued keys above which a worker regularly yields the CPU.
	longQueue = 100
)

// startInTurn calls start with the index of each controller in the order of Options.StartRank, and waits in between so
// that few controllers are starting at a time. After ctx has ended it does not wait.
func (g *Group) startInTurn(ctx context.Context, start func(index int)) {
	order := make([]int, len(g.all))
	for i := range order {
		order[i] = i
	}
	slices.SortStableFunc(order, func(a, b int) int {
		return cmp.Compare(g.opts.StartRank[g.all[a].name], g.opts.StartRank[g.all[b].name])
	})
	starting := map[*supervised]time.Time{}
	for _, i := range order {
		for len(starting) >= concurrentStarts && ctx.Err() == nil {
			time.Sleep(time.Millisecond)
			for s, since := range starting {
				if s.idle() || time.Since(since) >= maxStartDuration {
					delete(starting, s)
				}
			}
		}
		starting[g.all[i]] = time.Now()
		start(i)
	}
}

// idle reports whether the controller is running and has an empty queue.
func (s *supervised) idle() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.healthy && s.current != nil && s.current.queue.Len() == 0
}
