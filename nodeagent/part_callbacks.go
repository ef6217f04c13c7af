package nodeagent

import (
	"context"

	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
)

// PodChanged lets a part (see package parts) wake a pod's worker. The worker recomputes the pod's status and CPU pinning,
// and immediately retries any step that was waiting for a part. PodChanged does not block.
func (a *Agent) PodChanged(uid types.UID) {
	if w := a.workers.get(uid); w != nil {
		w.retryNow()
	}
}

// OfferChanged triggers a Node status update because the extended resources of a part may have changed.
func (a *Agent) OfferChanged() { a.node.Kick() }

// ActivePods returns the pods that hold resources on the node. The caller must not modify them.
func (a *Agent) ActivePods() []*v1.Pod { return a.workers.Active() }

// Warn records a warning event for a pod. Parts may call it while the agent is calling them.
func (a *Agent) Warn(pod *v1.Pod, reason, message string) {
	a.events.pod(pod, v1.EventTypeWarning, reason, message)
}

// ReportVolumesInUse updates volumesInUse in the Node's status and returns the updated Node.
func (a *Agent) ReportVolumesInUse(ctx context.Context) (*v1.Node, error) {
	return a.node.ReportVolumesInUse(ctx)
}

// VolumesChanged triggers a Node status update because a volume is no longer in use.
func (a *Agent) VolumesChanged() { a.node.Kick() }
