package whatif

import (
	"cmp"
	"context"
	"slices"

	appsv1 "k8s.io/api/apps/v1"
	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
	corehelpers "k8s.io/component-helpers/scheduling/corev1"

	"github.com/tripod-cluster/tripod/features/whatif/report"
	"github.com/tripod-cluster/tripod/scheduling/simulation"
)

// lowestScaleUpPriority is the default priority below which a pending pod makes the autoscaler start no host.
const lowestScaleUpPriority = -10

// rescheduler places the replacements for one scenario.
type rescheduler struct {
	sim          *simulation.Simulation
	startable    []*v1.Node
	alternatives int

	pods    []*displacedPod // Preemption appends its victims.
	started []string
}

// run repeats its passes because one placement can enable another, for example through pod affinity. Like the
// autoscaler, it starts hosts only for pods that the running nodes cannot take.
func (r *rescheduler) run(ctx context.Context) error {
	slices.SortStableFunc(r.pods, r.compareSchedulingOrder)
	for _, mayStartHosts := range []bool{false, true} {
		for progress := !mayStartHosts || len(r.startable) > 0; progress; {
			progress = false
			for _, d := range r.pods {
				if ctx.Err() == nil && d.pending && r.place(d, mayStartHosts) {
					progress = true
				}
			}
		}
	}
	return ctx.Err()
}

// compareSchedulingOrder orders replacements as they get their nodes. A StatefulSet is later than other controllers,
// because it reuses the pod's name and must wait until the old pod is deleted.
func (r *rescheduler) compareSchedulingOrder(a, b *displacedPod) int {
	rank := func(d *displacedPod) int {
		if _, ok := r.sim.ControllerOf(d.pod).(*appsv1.StatefulSet); ok {
			return 1
		}
		return 0
	}
	return cmp.Or(cmp.Compare(a.delaySeconds, b.delaySeconds),
		cmp.Compare(corehelpers.PodPriority(b.pod), corehelpers.PodPriority(a.pod)), cmp.Compare(rank(a), rank(b)))
}

func (r *rescheduler) place(d *displacedPod, mayStartHosts bool) bool {
	if obstacle, waits := r.sim.WaitsForPredecessor(d.pod, r.isLost); waits {
		d.setObstacle(obstacle.Reason, obstacle.Message)
		return false
	}
	placement := r.sim.PlaceReplacement(d.pod, simulation.Options{Preempt: true, Alternatives: r.alternatives})
	if placement.Node == "" {
		d.setObstacle(placement.Reason, placement.Message)
		if !mayStartHosts || placement.Reason == simulation.ToleratesTaints || corehelpers.PodPriority(d.pod) < lowestScaleUpPriority {
			return false
		}
		if placement = r.placeOnStartedHost(d.pod); placement.Node == "" {
			return false
		}
	}
	d.pending = false
	d.result.Outcome, d.result.Reason, d.result.Message = report.Moves, "", ""
	d.result.To, d.result.Alternatives, d.result.AfterSeconds = placement.Node, placement.Alternatives, d.delaySeconds
	d.result.StartsHost = slices.Contains(r.started, placement.Node)
	if placement.NeedsExtender {
		d.result.Message = "a scheduler extender may still reject the node"
	}
	for _, pod := range placement.Victims {
		if pod.DeletionTimestamp == nil {
			victim := r.displace(pod)
			victim.result.PreemptedBy, victim.delaySeconds = d.key(), max(victim.delaySeconds, d.delaySeconds)
			d.result.Preempts = append(d.result.Preempts, victim.key())
		}
	}
	return true
}

func (r *rescheduler) placeOnStartedHost(pod *v1.Pod) simulation.Placement {
	for _, node := range r.startable {
		if node.Name == pod.Spec.NodeName || slices.Contains(r.started, node.Name) {
			continue
		}
		before := r.sim.Checkpoint()
		r.sim.StartNode(node)
		if placement := r.sim.PlaceReplacement(pod, simulation.Options{OnlyNode: node.Name}); placement.Node != "" {
			r.started = append(r.started, node.Name)
			return placement
		}
		r.sim.Revert(before)
	}
	return simulation.Placement{}
}

// displace adds a pod on another node to the scenario. If the pod is itself a replacement, its original is pending again.
func (r *rescheduler) displace(pod *v1.Pod) *displacedPod {
	if i := slices.IndexFunc(r.pods, func(d *displacedPod) bool { return simulation.ReplacementUID(d.pod) == pod.UID }); i >= 0 {
		r.pods[i].pending = true
		return r.pods[i]
	}
	d := newDisplacedPod(r.sim, pod)
	r.pods = append(r.pods, d)
	return d
}

func (r *rescheduler) isLost(uid types.UID) bool {
	return slices.ContainsFunc(r.pods, func(d *displacedPod) bool {
		return d.pod.UID == uid && d.result.Outcome != report.Moves && d.result.Outcome != report.Unknown
	})
}
