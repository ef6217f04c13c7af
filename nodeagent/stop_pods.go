package nodeagent

import (
	"context"
	"time"

	v1 "k8s.io/api/core/v1"
)

// StopPods is like Close for the selected pods, but the node stays Ready, so that Services keep routing to the other
// pods. New pods do not start until Open. selected gets nil for an orphaned pod. The error names a pod that ran out
// of time or whose volumes stay mounted.
func (a *Agent) StopPods(ctx context.Context, within time.Duration, selected func(*v1.Pod) bool) error {
	return a.shutdown.StopPods(ctx, within, selected)
}
