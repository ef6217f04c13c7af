package engine

import (
	"math"

	corev1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/scheduling/cluster"
)

// These are kube-scheduler's messages.
const (
	textResizeDisabled    = "node had resize preemption disabled"
	textResizeTerminating = "not eligible due to a terminating pod on the assigned node."
)

// PreemptForResize chooses the pods that must leave the node of a bound pod, so that the node can grant its deferred
// resize. The refusal is nil if the node already has room. The victims are nil if preemption is not needed, is not allowed
// or cannot help. It changes nothing.
func (e *Engine) PreemptForResize(p *cluster.Pod, prof *Profile) (victims *Victims, refusal *Refusal) {
	n, growing := e.Get(p.Spec.NodeName), growingRequests(p)
	if n == nil || growing == nil {
		return nil, nil
	}
	// The node compares a resize with what it has granted to the other pods, and not with what they are waiting for. A pod
	// that is still shrinking counts with its old size, as in kube-scheduler, because it may still use that much.
	var resizing, granted []*cluster.Pod
	for q := range n.PodsBelow(math.MaxInt64) {
		switch {
		case q.Meta().GetUID() == p.UID:
			resizing = append(resizing, q)
		case q.ResizeDeferred():
			resizing, granted = append(resizing, q), append(granted, q.BeforeResize())
		}
	}
	s := e.prepare(growing, resourcesOnly(prof))
	defer e.release(s)
	e.Without(n, resizing, func() {
		e.With(n, granted, func() { victims, refusal = s.victimsForResize(n) })
	})
	return victims, refusal
}

// growingRequests returns a copy of the pod without the requests that its resize does not raise, because the node does not
// check those. It returns nil if none remains.
func growingRequests(p *cluster.Pod) *cluster.Pod {
	growing, before := *p, p.BeforeResize().Requests
	growing.Requests = cluster.Resources{Pods: 1}
	if p.Requests.MilliCPU > before.MilliCPU {
		growing.Requests.MilliCPU = p.Requests.MilliCPU
	}
	if p.Requests.Memory > before.Memory {
		growing.Requests.Memory = p.Requests.Memory
	}
	if growing.Requests.MilliCPU == 0 && growing.Requests.Memory == 0 {
		return nil
	}
	return &growing
}

// resourcesOnly drops the filters that do not apply to a running pod, such as those for taints and affinity.
func resourcesOnly(prof *Profile) *Profile {
	reduced := &Profile{Name: prof.Name, Alone: true}
	for _, filter := range prof.Filters {
		if filter.Name() == "NodeResourcesFit" {
			reduced.Filters = append(reduced.Filters, filter)
		}
	}
	return reduced
}

// ResizePreemptionDisabled reports whether the node's spec.podPreemptionPolicy forbids preemption for resizes.
func ResizePreemptionDisabled(n *corev1.Node) bool {
	policy := n.Spec.PodPreemptionPolicy
	return policy != nil && len(policy.DisableResizePreemption) > 0
}

// victimsForResize expects that the shape's pod has been taken off the node.
func (s *shape) victimsForResize(n *cluster.Node) (*Victims, *Refusal) {
	p := s.pod
	why := s.judge(n, p)
	if why == nil {
		return nil, nil
	}
	refusal := &Refusal{Nodes: 1, Reasons: map[string]int{}}
	refusal.count(why, 1, s.profile)
	switch {
	case p.Spec.PreemptionPolicy != nil && *p.Spec.PreemptionPolicy == corev1.PreemptNever:
		refusal.Preemption = textNever
	case ResizePreemptionDisabled(n.Node):
		refusal.Preemption = unhelpful(1, map[string]int{textResizeDisabled: 1})
	case why.Final:
		refusal.Preemption = unhelpful(1, map[string]int{textNoHelp: 1})
	case hasLeavingVictim(n, p):
		refusal.Preemption = textResizeTerminating
	default:
		victims, texts := s.victimsOn(n, p)
		if victims != nil {
			return victims, refusal
		}
		helpless := map[string]int{}
		for _, text := range texts {
			helpless[text] = 1
		}
		refusal.Preemption = unhelpful(1, helpless)
	}
	return nil, refusal
}
