package leader

import (
	"context"
	"time"

	"github.com/tripod-cluster/tripod/internal/host/delay"
)

// firstSchedulingPerPod bounds AwaitFirstScheduling. It covers the rest of the API server's start, and the scheduler's
// head start.
const firstSchedulingPerPod = 2 * headStartPerPod

// AwaitFirstScheduling returns when the scheduler of a starting peer has tried the pending pods. It returns at once if the
// peer does not lead, and after a time that grows with the number of pods in any case.
//
// A peer that leads while it starts gets the requests of all nodes at once. Go's scheduler has no priorities, so the few
// goroutines that fill the scheduler's caches would get almost no CPU time until every node has reconnected. The wait ends
// when the controllers start, so the node controller gives each node its full grace period after that.
func (r *Runner) AwaitFirstScheduling(ctx context.Context) {
	r.awaitScheduling(ctx, len(r.API.Informers().Core().V1().Pods().Informer().GetStore().ListKeys()))
}

func (r *Runner) awaitScheduling(ctx context.Context, pods int) {
	limit := time.Duration(pods) * firstSchedulingPerPod
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	delay.Until(ctx, 10*time.Millisecond, func() bool { // The limit is no failure.
		r.mu.Lock()
		defer r.mu.Unlock()
		return r.term == nil || r.Identity.Alone || r.term.scheduler != nil
	})
}
