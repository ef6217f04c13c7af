package autoscaler

import (
	"fmt"

	corev1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/api/autoscaling"
	"github.com/tripod-cluster/tripod/api/machine"
	"github.com/tripod-cluster/tripod/controllers/runtime/podstate"
	"github.com/tripod-cluster/tripod/internal/kube/kubenode"
)

// followPower updates the phase of a host from what its Machine and Node report.
func (p *planner) followPower(h *hostPlan) {
	h.state.Cordoned = h.state.Cordoned && h.node.Spec.Unschedulable
	switch phase := h.state.Phase; {
	case phase == autoscaling.Stopping:
		p.followShutdown(h)
	case !h.machine.Spec.Autoscale:
		p.enter(h, autoscaling.On, "its Machine does not set spec.autoscale")
		h.released = true
	case phase.Suspended() && p.hasStarted(h):
		p.enter(h, autoscaling.On, "it has just started")
		h.state.Failures, p.result.timers.lastScaleUp = 0, new(p.uptime)
	case phase == autoscaling.Starting:
		p.followStart(h)
	case phase == autoscaling.Off && h.state.Failures == 0 && isSwitchedOn(h.machine) && !machine.OffByOperator(h.node):
		p.enter(h, autoscaling.Starting, "its power was switched on")
	}
	if (h.state.Phase == autoscaling.Off || h.state.Phase == autoscaling.Starting) && !kubenode.IsReady(h.node) {
		// Lift the cordon, because `kubectl cordon` does nothing on a node that already has one.
		h.state.SeenNotReady, h.state.Cordoned = true, false
	}
	if h.state.Phase == autoscaling.Off {
		h.state.Blocked = p.startBlocker(h)
		if !kubenode.IsReady(h.node) && autoscaling.RejectsDaemonPods(h.node) {
			h.remove = leftoverPods(h.pods)
		}
	}
}

// hasStarted distinguishes a running host from a Ready condition that is left over from before the power-off.
func (p *planner) hasStarted(h *hostPlan) bool {
	return kubenode.IsReady(h.node) && (h.state.SeenNotReady || h.node.Status.NodeInfo.BootID != h.state.BootID ||
		h.machine.Status.Power == machine.PowerOn && p.since(h.state.Since) > defaultSettings().provisionTime)
}

func isSwitchedOn(m *machine.Machine) bool {
	request := m.Status.Request
	if request.Active() {
		return request.Action != machine.ActionOff
	}
	return m.Status.Power == machine.PowerOn && !request.KeepsOff()
}

func (p *planner) followShutdown(h *hostPlan) {
	request := h.machine.Status.Request
	drain, known := p.previous.drains[h.node.UID]
	h.empty = drain.empty
	switch {
	case request.Active():
		if known {
			p.result.timers.drains[h.node.UID] = drain
		}
	case h.machine.Status.Power == machine.PowerOff, request.KeepsOff() && request.BootID == h.state.BootID:
		p.enter(h, autoscaling.Off, h.state.Reason)
		h.state.Failures, h.outcome = 0, poweredOff
	case !kubenode.IsReady(h.node) && request != nil && request.Action != machine.ActionOff:
		p.enter(h, autoscaling.Starting, "its power was switched on")
	default:
		reason := "its shutdown was interrupted"
		if request != nil && request.Phase == machine.Failed {
			reason = "its shutdown failed (" + request.Message + ")"
		}
		if kubenode.IsReady(h.node) {
			p.failScaleDown(h, autoscaling.On, reason)
		} else {
			p.failScaleDown(h, autoscaling.Off, reason)
		}
	}
}

func (p *planner) failScaleDown(h *hostPlan, phase autoscaling.Phase, reason string) {
	p.enter(h, phase, reason)
	h.state.Failures++
	h.outcome, p.result.timers.lastFailure = scaleDownFailed, new(p.uptime)
}

func (p *planner) followStart(h *hostPlan) {
	switch request := h.machine.Status.Request; {
	case machine.OffByOperator(h.node):
		p.enter(h, autoscaling.Off, "its start was cancelled")
	case request != nil && request.Phase == machine.Failed && h.machine.Status.Power != machine.PowerOn:
		p.enter(h, autoscaling.Off, "it could not be switched on ("+request.Message+")")
		h.state.Failures++
		h.outcome = startRefused
	case p.since(h.state.Since) >= p.settings.provisionTime:
		p.enter(h, autoscaling.Off, fmt.Sprintf("it did not become Ready within %v", p.settings.provisionTime))
		h.state.Failures++
		h.outcome = startTimedOut
	}
}

// startBlocker says why a host in the phase Off cannot be started, or returns "".
func (p *planner) startBlocker(h *hostPlan) string {
	switch hold := h.operatorHold(h.recorded); {
	case hold != "":
		return hold
	case !h.machine.Controllable():
		return noPowerControl
	case h.state.Failures > 0 && isSwitchedOn(h.machine):
		// A reset could interrupt a firmware update, a file system check or an operator at the console.
		return "its power is already on"
	case p.inBackoff(h):
		return fmt.Sprintf("it waits %v after a failure", p.settings.backoff(h.state.Failures))
	}
	return ""
}

const noPowerControl = "its power control is not working (see `kubectl describe machine`)"

// leftoverPods returns the Pod objects that would wait for a host that is off, and would hold up rollouts and the
// deletion of namespaces. It returns no pod that could still be writing to a volume that moves.
func leftoverPods(pods []*corev1.Pod) (leftover []*corev1.Pod) {
	for _, pod := range pods {
		if grace := pod.DeletionGracePeriodSeconds; grace != nil && *grace == 0 {
			continue // Only a finalizer holds the pod.
		}
		if ownerKind(pod) == "DaemonSet" || pod.DeletionTimestamp != nil && (isMirrorPod(pod) || podstate.Terminal(pod)) {
			leftover = append(leftover, pod)
		}
	}
	return leftover
}
