package daemonset

import (
	"sync/atomic"
	"time"

	"github.com/tripod-cluster/tripod/controllers/runtime"
)

// delayPerNode gives a delay of half a second at 5,000 nodes.
const delayPerNode = 100 * time.Microsecond

// batchingQueue delays keys in proportion to the number of nodes. A reconcile visits every node, so without the delay the
// events of a rollout would keep a CPU busy in a large cluster.
type batchingQueue struct {
	runtime.Queue
	nodes atomic.Int64
}

// Add queues the key after the delay. Further calls do not postpone it.
func (q *batchingQueue) Add(key string) {
	q.AddAfter(key, time.Duration(q.nodes.Load())*delayPerNode)
}
