package fairness

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	flowcontrolv1 "k8s.io/api/flowcontrol/v1"
	"k8s.io/apiserver/pkg/authentication/user"
	"k8s.io/apiserver/pkg/endpoints/request"
	"k8s.io/apiserver/pkg/util/flowcontrol"
	"k8s.io/apiserver/pkg/util/flowcontrol/fairqueuing"
	flowrequest "k8s.io/apiserver/pkg/util/flowcontrol/request"
)

// unlimitedFlowControl executes every request at once.
type unlimitedFlowControl struct{ flowcontrol.Interface }

func (unlimitedFlowControl) Handle(_ context.Context, _ flowcontrol.RequestDigest,
	_ func(*flowcontrolv1.FlowSchema, *flowcontrolv1.PriorityLevelConfiguration, string),
	_ func() flowrequest.WorkEstimate, _ fairqueuing.QueueNoteFn, execute func(),
) {
	execute()
}

func TestThrottleLeases_DelaysOnlyNodesDuringTheRecovery(t *testing.T) {
	lease := request.RequestInfo{Resource: "leases", Namespace: "kube-node-lease"}
	for name, c := range map[string]struct {
		group                   string
		info                    request.RequestInfo
		recovering, wantDelayed bool
	}{
		"Lease of a node":    {group: user.NodesGroup, info: lease, recovering: true, wantDelayed: true},
		"after the recovery": {group: user.NodesGroup, info: lease},
		"status of a node":   {group: user.NodesGroup, info: request.RequestInfo{Resource: "nodes"}, recovering: true},
		"node controller":    {group: user.SystemPrivilegedGroup, info: lease, recovering: true},
	} {
		synctest.Test(t, func(t *testing.T) {
			queue, _ := busyThrottle(t, 0)
			control := leaseThrottle{unlimitedFlowControl{}, func() bool { return c.recovering }, queue}
			digest := flowcontrol.RequestDigest{RequestInfo: &c.info, User: &user.DefaultInfo{Name: "a", Groups: []string{c.group}}}
			began, served := time.Now(), false
			control.Handle(t.Context(), digest, nil, nil, nil, func() { served = true })
			if took := time.Since(began); !served || (took > 0) != c.wantDelayed || took > ShortDelay.limit {
				t.Errorf("%s: got served = %t after %v, want it served within %v, and delayed = %t", name, served, took, ShortDelay.limit, c.wantDelayed)
			}
		})
	}
}
