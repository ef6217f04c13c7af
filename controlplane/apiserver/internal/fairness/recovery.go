package fairness

import (
	"context"
	"runtime"
	"slices"

	corev1 "k8s.io/api/core/v1"
	flowcontrolv1 "k8s.io/api/flowcontrol/v1"
	"k8s.io/apiserver/pkg/authentication/user"
	"k8s.io/apiserver/pkg/util/flowcontrol"
	"k8s.io/apiserver/pkg/util/flowcontrol/fairqueuing"
	"k8s.io/apiserver/pkg/util/flowcontrol/request"
)

// ThrottleLeases makes the nodes' requests for their Leases wait for a CPU, for at most ShortDelay, while recovering returns
// true. After a restart, they all arrive at once. Priority and fairness would reject those that do not fit into its queues,
// and their retries would take the CPU time of the others.
//
// The wait follows authentication, so ObserveHeartbeats has already counted the node as alive.
func ThrottleLeases(next flowcontrol.Interface, recovering func() bool) flowcontrol.Interface {
	return leaseThrottle{next, recovering, newQueue(routinePriority, runtime.GOMAXPROCS(0), runnableGoroutines)}
}

type leaseThrottle struct {
	flowcontrol.Interface
	recovering func() bool
	queue      *throttle
}

// Handle implements flowcontrol.Interface.
func (t leaseThrottle) Handle(ctx context.Context, digest flowcontrol.RequestDigest,
	classified func(*flowcontrolv1.FlowSchema, *flowcontrolv1.PriorityLevelConfiguration, string),
	estimate func() request.WorkEstimate, queued fairqueuing.QueueNoteFn, execute func(),
) {
	if info := digest.RequestInfo; info.Resource == "leases" && info.Namespace == corev1.NamespaceNodeLease &&
		slices.Contains(digest.User.GetGroups(), user.NodesGroup) && t.recovering() {
		t.queue.wait(ctx, digest.User.GetName(), ShortDelay.limit)
	}
	t.Interface.Handle(ctx, digest, classified, estimate, queued, execute)
}
