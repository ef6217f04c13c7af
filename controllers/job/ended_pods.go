package job

import (
	"sync"

	corev1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/internal/kube/podtable"
)

// endedPodCache keeps the status of the terminated and terminating pods of unfinished Jobs. Every reconcile reads their
// exit codes, conditions and finish times, and would otherwise decode them again.
type endedPodCache struct {
	byJob sync.Map // endedPods by the Job's key
}

type endedPods map[*podtable.Row]*corev1.Pod

// podsForPlan converts all rows of a Job to partial pods. Those that are no longer active have their whole status.
func (c *endedPodCache) podsForPlan(key string, rows []*podtable.Row) []*corev1.Pod {
	cached, _ := c.byJob.Load(key)
	previous, _ := cached.(endedPods)
	current := make(endedPods, len(previous))
	defer c.byJob.Store(key, current)
	return podtable.ToPods(rows, func(row *podtable.Row) *corev1.Pod {
		if !row.Terminal() && row.DeletionTimestamp == nil {
			return row.Partial()
		}
		pod := previous[row]
		if pod == nil {
			pod = row.Partial()
			pod.Status = row.Pod().Status
		}
		current[row] = pod
		return pod
	})
}

func (c *endedPodCache) forget(key string) { c.byJob.Delete(key) }
