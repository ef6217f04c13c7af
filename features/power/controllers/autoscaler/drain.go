package autoscaler

import (
	"cmp"
	"math"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	corehelpers "k8s.io/component-helpers/scheduling/corev1"

	"github.com/tripod-cluster/tripod/api/autoscaling"
	"github.com/tripod-cluster/tripod/api/machine"
	"github.com/tripod-cluster/tripod/controllers/runtime"
	"github.com/tripod-cluster/tripod/controllers/runtime/podstate"
)

// terminationMargin is how long after the end of its grace period a DaemonSet pod is waited for.
const terminationMargin = 30 * time.Second

// drainProgress is the in-memory state of a drain.
type drainProgress struct {
	empty bool
	// evictAfter leaves time for the cordon to reach schedulers and load balancers.
	evictAfter time.Duration
	// fewestPods is the lowest number of pods so far, and progressAt is when it was reached.
	fewestPods int
	progressAt time.Duration
}

func (p *planner) mayBeginDrain(h *hostPlan) bool {
	draining, occupied := p.hostsIn(autoscaling.Draining), 0
	for _, other := range draining {
		if !other.empty {
			occupied++
		}
	}
	return len(draining)+len(p.hostsIn(autoscaling.Stopping)) < p.settings.maxScaleDowns && (h.empty || occupied < p.settings.maxDrains)
}

func (p *planner) beginDrain(h *hostPlan) {
	reason := "its pods fit on other nodes"
	if h.empty {
		reason = "no pod needs it"
	}
	p.enter(h, autoscaling.Draining, reason)
	h.state.Cordoned, h.state.BootID, h.state.Allocatable = true, h.node.Status.NodeInfo.BootID, h.node.Status.Allocatable
	h.outcome = drainStarted
	p.result.timers.drains[h.node.UID] = drainProgress{empty: h.empty, evictAfter: p.uptime + p.settings.delayAfterTaint, fewestPods: math.MaxInt}
}

func (p *planner) cancelDrain(h *hostPlan, reason string) {
	p.enter(h, autoscaling.On, reason)
	h.outcome = drainCancelled
}

// drainBlocker repeats the checks that allowed a drain. Disruption budgets are left to the eviction API, because the
// drain itself uses them up.
func (p *planner) drainBlocker(h *hostPlan) string {
	switch _, ours := p.previous.drains[h.node.UID]; {
	case !ours:
		return "the autoscaler restarted during the drain"
	case !h.node.Spec.Unschedulable:
		return "the node was uncordoned"
	case h.node.Status.NodeInfo.BootID != h.state.BootID:
		return "the host rebooted during the drain"
	}
	if blocker := cmp.Or(p.clusterBlocker(), p.hostBlocker(h)); blocker != "" {
		return blocker
	}
	return p.simulateRemoval(h)
}

// continueDrain evicts the next pods, requests the power-off, or ends the drain.
func (p *planner) continueDrain(h *hostPlan) {
	if blocker := p.drainBlocker(h); blocker != "" {
		p.cancelDrain(h, blocker)
		return
	}
	drain := p.previous.drains[h.node.UID]
	if len(h.pods) < drain.fewestPods {
		drain.fewestPods, drain.progressAt = len(h.pods), max(p.uptime, drain.evictAfter)
	}
	p.result.timers.drains[h.node.UID], h.empty = drain, drain.empty
	if p.uptime < drain.evictAfter {
		return
	}
	pods, obstacle := p.nextDrainStep(h)
	evict := slices.DeleteFunc(slices.Clone(pods), func(pod *corev1.Pod) bool { return pod.DeletionTimestamp != nil })
	timeout := p.settings.evictionTime
	if len(evict) < len(pods) {
		timeout += time.Duration(p.settings.maxGraceSeconds) * time.Second
	}
	switch {
	case obstacle == "":
		p.enter(h, autoscaling.Stopping, h.state.Reason)
		h.power = machine.ActionOff
	case p.uptime-drain.progressAt > timeout:
		p.failScaleDown(h, autoscaling.On, "its last drain timed out ("+obstacle+")")
	default:
		h.evict = evict
	}
}

// nextDrainStep returns the pods that must go next, and what the power-off is waiting for. DaemonSet pods go last, in
// ascending priority, because other pods may need them to stop.
func (p *planner) nextDrainStep(h *hostPlan) (pods []*corev1.Pod, obstacle string) {
	var daemons []*corev1.Pod
	daemonsUseVolumes := false
	for _, pod := range h.pods {
		switch {
		case podstate.Terminal(pod), isMirrorPod(pod):
		case !belongsToNode(pod):
			pods = append(pods, pod)
		default:
			daemonsUseVolumes = daemonsUseVolumes || len(runtime.ClaimNames(pod)) > 0
			overdue := pod.DeletionTimestamp != nil && p.now.Sub(pod.DeletionTimestamp.Time) > terminationMargin
			// Any other controller of daemon pods could recreate them on the node, so those stop with the host.
			if value, set := pod.Annotations[daemonEvictionAnnotation]; (!set || value == "true") && !overdue && ownerKind(pod) == "DaemonSet" {
				daemons = append(daemons, pod)
			}
		}
	}
	switch {
	case len(pods) > 0:
	case len(h.node.Status.VolumesInUse) > 0 && !daemonsUseVolumes:
		return nil, "volumes were still mounted"
	case h.isWitness:
		return nil, "it was still a fencing witness of other nodes"
	case len(daemons) == 0:
		return nil, ""
	default:
		lowest := slices.MinFunc(daemons, comparePriorities)
		pods = slices.DeleteFunc(daemons, func(pod *corev1.Pod) bool { return comparePriorities(pod, lowest) > 0 })
	}
	return pods, "pod " + podName(pods[0]) + " was still there"
}

func comparePriorities(a, b *corev1.Pod) int {
	return cmp.Compare(corehelpers.PodPriority(a), corehelpers.PodPriority(b))
}
