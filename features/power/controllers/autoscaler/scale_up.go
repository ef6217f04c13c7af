package autoscaler

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/tripod-cluster/tripod/api/autoscaling"
	"github.com/tripod-cluster/tripod/api/machine"
	"github.com/tripod-cluster/tripod/controllers/runtime"
	"github.com/tripod-cluster/tripod/controllers/runtime/podstate"
	"github.com/tripod-cluster/tripod/internal/kube/kubenode"
)

const (
	// minPodAge lets a burst of pods arrive before a host is chosen for it.
	minPodAge = 2 * time.Second
	// maxStartsPerScan bounds the duration of a scan.
	maxStartsPerScan = 10
)

// placePendingPods reserves room on the running nodes for pending pods, and returns those that justify a scale-up.
func (p *planner) placePendingPods() []*corev1.Pod {
	var pods []*corev1.Pod
	for _, pod := range p.pending {
		switch {
		case p.isExpendable(pod), belongsToNode(pod), len(pod.Spec.SchedulingGates) > 0:
		case p.cluster.Node(pod.Status.NominatedNodeName) != nil: // The pod is waiting for a preemption to finish.
			bound := *pod
			bound.Spec.NodeName = pod.Status.NominatedNodeName
			p.cluster.AddPod(&bound)
		default:
			pods = append(pods, pod)
		}
	}
	_, waiting := p.place(pods, "")
	waiting = slices.DeleteFunc(waiting, func(pod *corev1.Pod) bool {
		scheduled := podstate.Condition(pod, corev1.PodScheduled)
		return scheduled == nil || scheduled.Reason != corev1.PodReasonUnschedulable
	})
	p.result.unschedulable = len(waiting)
	return slices.DeleteFunc(waiting, func(pod *corev1.Pod) bool {
		delay, _ := time.ParseDuration(pod.Annotations[scaleUpDelayAnnotation]) // An invalid value is ignored, as upstream.
		return p.since(pod.CreationTimestamp.Time) < max(minPodAge, p.settings.newPodDelay, delay)
	})
}

// place simulates the scheduling of pods on one node, or on any node if the name is empty.
func (p *planner) place(pods []*corev1.Pod, node string) (placed, rest []*corev1.Pod) {
	rejected := map[types.UID]bool{}
	for _, pod := range pods {
		if group := replicaGroup(pod); !rejected[group] && p.cluster.PlaceOn(pod, node).Node != "" {
			placed = append(placed, pod)
		} else {
			rejected[group], rest = true, append(rest, pod)
		}
	}
	return placed, rest
}

// replicaGroup returns the same value for interchangeable pods, so that one rejection stands for all of them.
func replicaGroup(pod *corev1.Pod) types.UID {
	if kind := ownerKind(pod); (kind == "ReplicaSet" || kind == "Job") && len(pod.Spec.ResourceClaims)+len(runtime.ClaimNames(pod)) == 0 {
		return metav1.GetControllerOfNoCopy(pod).UID
	}
	return pod.UID
}

// scaleUp starts hosts for maintenance and for the waiting pods.
func (p *planner) scaleUp(waiting []*corev1.Pod) {
	available, starts := p.hostsIn(autoscaling.Draining), 0
	for _, h := range p.hostsIn(autoscaling.Off) {
		if h.state.Blocked != "" {
			continue
		}
		if reason := p.reasonToStart(h); reason != "" && starts < maxStartsPerScan {
			p.start(h, reason)
			starts++
		} else {
			available = append(available, h)
		}
	}
	for _, h := range p.result.hosts {
		if h.state.Phase == autoscaling.Starting || h.state.Phase == autoscaling.On && p.isInitializing(h) {
			p.simulateStart(h)
		} else if h.state.Phase == autoscaling.On {
			h.state.Allocatable = nil
		}
	}
	for ; starts < maxStartsPerScan; starts++ {
		// A new host can also make other nodes feasible, for pods with topology spread constraints.
		if _, waiting = p.place(waiting, ""); len(waiting) == 0 {
			return
		}
		h := p.bestHost(available, waiting)
		if h == nil {
			p.result.unplaced = waiting
			return
		}
		available = slices.DeleteFunc(available, func(other *hostPlan) bool { return other == h })
		p.simulateStart(h)
		h.triggers, waiting = p.place(waiting, h.node.Name)
		p.start(h, fmt.Sprintf("the pending pod %s fits on it", podName(h.triggers[0])))
	}
}

// start requests a power-on, or cancels the host's drain.
func (p *planner) start(h *hostPlan, reason string) {
	p.result.timers.lastScaleUp = new(p.uptime)
	if h.state.Phase == autoscaling.Draining {
		p.cancelDrain(h, reason)
		return
	}
	if h.outcome != noOutcome {
		return // The host has only just gone off. The next scan starts it, so that both steps are recorded.
	}
	p.enter(h, autoscaling.Starting, reason)
	h.power, h.outcome = machine.ActionOn, startRequested
}

// isInitializing reports whether a host that has returned to service cannot take its pods yet. It then still counts as
// starting, so that no second host is started for the same pods.
func (p *planner) isInitializing(h *hostPlan) bool {
	if h.state.Allocatable == nil || !kubenode.IsReady(h.node) || p.since(h.state.Since) >= p.settings.provisionTime {
		return false
	}
	for name, before := range h.state.Allocatable {
		if now := h.node.Status.Allocatable[name]; now.IsZero() && !before.IsZero() {
			return true
		}
	}
	return slices.ContainsFunc(h.node.Spec.Taints, func(t corev1.Taint) bool {
		return t.Key == autoscaling.DrainingTaint || strings.HasPrefix(t.Key, "node.kubernetes.io/") ||
			strings.HasPrefix(t.Key, "startup-taint."+annotationPrefix) || strings.HasPrefix(t.Key, "ignore-taint."+annotationPrefix)
	})
}

// simulateStart shows the host to the simulation as it will be in service, with its DaemonSet pods.
func (p *planner) simulateStart(h *hostPlan) {
	node := *h.node
	node.Spec.Unschedulable = node.Spec.Unschedulable && !h.recorded.Cordoned
	p.cluster.StartNode(&node)
}

// bestHost returns the host to start for some of the pods, or nil if none of them fits on any. It prefers a host that
// is still on, then one that has failed less often, and then the one that would have the least unused CPU and memory.
func (p *planner) bestHost(hosts []*hostPlan, pods []*corev1.Pod) (best *hostPlan) {
	rank := func(h *hostPlan) int {
		if h.state.Phase == autoscaling.Draining {
			return -1
		}
		return h.state.Failures
	}
	var bestUsage float64
	for _, h := range hosts {
		before := p.cluster.Checkpoint()
		p.simulateStart(h)
		if placed, _ := p.place(pods, h.node.Name); len(placed) > 0 {
			shares := requestedShares(p.cluster.Node(h.node.Name), placed)
			usage := shares[corev1.ResourceCPU] + shares[corev1.ResourceMemory]
			if best == nil || cmp.Or(cmp.Compare(rank(h), rank(best)), cmp.Compare(bestUsage, usage)) < 0 {
				best, bestUsage = h, usage
			}
		}
		p.cluster.Revert(before)
	}
	return best
}
