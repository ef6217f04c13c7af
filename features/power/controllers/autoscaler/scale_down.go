package autoscaler

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	corehelpers "k8s.io/component-helpers/scheduling/corev1"

	"github.com/tripod-cluster/tripod/api/autoscaling"
	"github.com/tripod-cluster/tripod/api/fencing/podclass"
	"github.com/tripod-cluster/tripod/internal/kube/kubenode"
	"github.com/tripod-cluster/tripod/scheduling/simulation"
)

// maxOccupiedCandidates limits the unneeded hosts with pods, because every scan simulates their drains again.
const maxOccupiedCandidates = 30

const otherHostsFirst = "other hosts are being switched off first"

// removeExpendablePods frees the room that evicted pods can take by preemption.
func (p *planner) removeExpendablePods() {
	for _, node := range p.cluster.Nodes() {
		for _, pod := range p.cluster.PodsBelow(node.Name, int64(p.settings.expendableCutoff)) {
			p.cluster.RemovePod(pod)
		}
	}
}

// candidate is a host with low utilization.
type candidate struct {
	*hostPlan
	utilization   float64
	unneededSince time.Duration
}

// scaleDown finds hosts that can all be removed together, and begins to drain those that are due.
func (p *planner) scaleDown() {
	p.result.cooldown = p.cooldownReason()
	occupied := 0
	for _, c := range p.candidates() {
		h, pods := c.hostPlan, p.podsToMove(c.hostPlan)
		if len(pods) > 0 && occupied == maxOccupiedCandidates {
			h.state.Reason = otherHostsFirst
			continue
		}
		if h.state.Reason = p.remaining.blocker(pods); h.state.Reason != "" {
			continue
		}
		if h.state.Reason = p.simulateRemoval(h); h.state.Reason != "" {
			continue
		}
		h.unneeded, h.empty = true, len(pods) == 0
		if !h.empty {
			occupied++
		}
		p.result.timers.unneededSince[h.node.UID] = c.unneededSince
		switch {
		case p.uptime-c.unneededSince < p.settings.unneededTime:
			h.state.Reason = fmt.Sprintf("it has been unneeded for less than %v", p.settings.unneededTime)
		case p.result.cooldown != "":
			h.state.Reason = p.result.cooldown
		case !p.mayBeginDrain(h):
			h.state.Reason = otherHostsFirst
		default:
			p.beginDrain(h)
		}
	}
}

// candidates returns the hosts with low utilization, and records a reason for the others. Hosts that were unneeded
// before come first, so that two hosts that could replace each other do not take turns.
func (p *planner) candidates() (candidates []candidate) {
	for _, h := range p.hostsIn(autoscaling.On) {
		if h.recorded.Phase != autoscaling.On || p.inBackoff(h) {
			continue // The reason of the last transition still applies.
		}
		if h.state.Reason = cmp.Or(p.clusterBlocker(), p.hostBlocker(h)); h.state.Reason != "" {
			continue
		}
		used := p.settings.utilizationOf(h.node, p.cluster.PartialPodsOn(h.node.Name))
		switch {
		case p.isInitializing(h):
			h.state.Reason = "it is still initializing"
		case used.share > used.threshold:
			// The actual share is left out, because every change of the reason is a write that all nodes receive.
			h.state.Reason = fmt.Sprintf("pods request more than %.4g%% of its %s", 100*used.threshold, used.resource)
		default:
			since, ok := p.previous.unneededSince[h.node.UID]
			if !ok {
				since = p.uptime
			}
			candidates = append(candidates, candidate{h, used.share, since})
		}
	}
	slices.SortStableFunc(candidates, func(a, b candidate) int {
		return cmp.Or(cmp.Compare(a.unneededSince, b.unneededSince), cmp.Compare(a.utilization, b.utilization))
	})
	return candidates
}

// clusterBlocker says why no host may be switched off, or returns "".
func (p *planner) clusterBlocker() string {
	switch {
	case p.settingsError != nil:
		return "its settings are invalid (see `controld status`)"
	case !p.settings.scaleDownEnabled:
		return "scale-down-enabled is false"
	case p.upgrade.InProgress:
		return upgradeInProgress
	case !p.result.nodes.healthy():
		return "too many nodes are not Ready"
	}
	return ""
}

func (p *planner) cooldownReason() string {
	within := func(event *time.Duration, delay time.Duration) bool { return event != nil && p.uptime-*event < delay }
	switch {
	case within(p.result.timers.lastScaleUp, p.settings.delayAfterAdd):
		return fmt.Sprintf("the last scale-up was less than %v ago", p.settings.delayAfterAdd)
	case within(p.result.timers.lastFailure, p.settings.delayAfterFailure):
		return fmt.Sprintf("a scale-down failed less than %v ago", p.settings.delayAfterFailure)
	}
	return p.clusterBlocker()
}

// hostBlocker says why a host must stay on regardless of its pods, or returns "".
func (p *planner) hostBlocker(h *hostPlan) string {
	switch hold := h.operatorHold(h.recorded); {
	case h.isPeer:
		return "it is a control-plane peer"
	case h.runsCeph:
		return "it has Ceph daemons"
	case hold != "":
		return hold
	case h.node.Annotations[scaleDownDisabledAnnotation] == "true":
		return "the Node has the annotation " + scaleDownDisabledAnnotation
	case !kubenode.IsReady(h.node):
		return "the node is not Ready"
	case !h.machine.Controllable():
		return noPowerControl
	case h.machine.Status.Request.Active():
		return "another power request is in progress"
	case h.hasDRADevices:
		return "it has DRA devices, which the scheduler cannot see while the host is off"
	}
	return p.certificateWork(h.node)
}

// simulateRemoval moves the pods of a host in the simulation and charges them to their disruption budgets. If the host
// is needed, it changes nothing and says why.
func (p *planner) simulateRemoval(h *hostPlan) string {
	name, pods := h.node.Name, p.podsToMove(h)
	for _, pod := range pods {
		if blocker := p.evictionBlocker(h.wholePod(pod)); blocker != "" {
			return "pod " + podName(pod) + " " + blocker
		}
	}
	if blocker := cmp.Or(p.localVolumeBlocker(h.node), p.announcerBlocker(name)); blocker != "" {
		return blocker
	}
	before := p.cluster.Checkpoint()
	for _, pod := range h.pods {
		// The simulation may not have seen an eviction that h.pods already shows.
		if belongsToNode(pod) || pod.DeletionTimestamp != nil {
			p.cluster.RemovePod(pod)
		}
	}
	moves := p.cluster.Drain(name)
	for _, move := range moves {
		mayFailJob := move.Reason == simulation.JobFails && move.Pod.Annotations[safeToEvictAnnotation] == "true"
		if move.Reason == simulation.NoController || mayFailJob { // The pod is annotated as safe to evict, so something recreates it.
			move.Placement = p.cluster.PlaceReplacement(move.Pod, simulation.Options{})
		}
		if move.Node == "" || move.NeedsExtender {
			p.cluster.Revert(before)
			return describeFailedMove(move, moves, pods)
		}
	}
	p.remaining.spend(pods)
	return ""
}

func describeFailedMove(move simulation.Move, all []simulation.Move, ownPods []*corev1.Pod) string {
	placedBySimulation := func(m simulation.Move) bool {
		return !slices.ContainsFunc(ownPods, func(pod *corev1.Pod) bool { return pod.UID == m.Pod.UID })
	}
	switch {
	// When pods compete for room, only their order decides which of them fails.
	case placedBySimulation(move), move.Reason == simulation.NoRoom && slices.ContainsFunc(all, placedBySimulation):
		return "it is needed for pending pods or for the pods of other unneeded hosts"
	case move.Reason == simulation.JobFails || move.Reason == simulation.OrderedStart:
		return "pod " + podName(move.Pod) + " would not be recreated: " + move.Message
	case move.NeedsExtender:
		return "pod " + podName(move.Pod) + " depends on a scheduler extender, which cannot be simulated"
	}
	return fmt.Sprintf("pod %s could not be replaced on a remaining node (%s)", podName(move.Pod), move.Reason)
}

// localVolumeBlocker keeps a host on for volumes that no pod uses, because their snapshots, clones, expansion and
// deletion need it.
func (p *planner) localVolumeBlocker(node *corev1.Node) string {
	if !p.settings.skipLocalPVs {
		return ""
	}
	for _, volume := range p.volumes {
		if volume.Spec.ClaimRef == nil || volume.Spec.NodeAffinity == nil || !podclass.IsLocal(volume, node.Name) {
			continue
		}
		if here, _ := corehelpers.MatchNodeSelectorTerms(node, volume.Spec.NodeAffinity.Required); here { // An invalid term matches no node.
			return "it holds the local PersistentVolume " + volume.Name
		}
	}
	return ""
}
