package whatif

import (
	v1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/features/whatif/report"
	"github.com/tripod-cluster/tripod/scheduling/simulation"
)

// These reasons apply before the scheduler sees a replacement. docs/availability/whatif.md describes them.
const (
	reasonDaemonSet       simulation.Reason = "DaemonSet"
	reasonStaticPod       simulation.Reason = "StaticPod"
	reasonNoQuorum        simulation.Reason = "NoQuorum"
	reasonNotFenced       simulation.Reason = "NotFenced"
	reasonLeaseExpires    simulation.Reason = "LeaseExpires"
	reasonOtherController simulation.Reason = "OtherController"
)

// displacedPod is a pod that stops running on its node.
type displacedPod struct {
	pod    *v1.Pod
	result report.Pod
	// pending is true while a controller wants a replacement that has no node.
	pending bool
	// delaySeconds is the time from the loss of the host until the replacement is created.
	delaySeconds int64
}

// newDisplacedPod returns a pending pod, unless the pod cannot move in any scenario.
func newDisplacedPod(sim *simulation.Simulation, pod *v1.Pod) *displacedPod {
	d := &displacedPod{pod: pod, pending: true, result: report.Pod{Namespace: pod.Namespace, Name: pod.Name}}
	if workload, ok := workloadOf(sim, pod); ok {
		d.result.Owner = workload.kind + "/" + workload.name
	}
	switch {
	case pod.Annotations[v1.MirrorPodAnnotationKey] != "":
		d.stop(reasonStaticPod, "a static pod runs only on its own node")
	case simulation.BelongsToNode(pod):
		d.stop(reasonDaemonSet, "a DaemonSet pod runs only on its own node")
	default:
		if obstacle, ok := sim.NeverRecreated(pod); ok {
			d.stop(obstacle.Reason, obstacle.Message)
		} else if tied, ok := sim.TiedToNode(pod); ok {
			d.stop(tied.Reason, tied.Message)
		}
	}
	return d
}

// setObstacle records why the pod has no running replacement, and discards any earlier placement.
func (d *displacedPod) setObstacle(reason simulation.Reason, message string) {
	d.result.Outcome, d.result.Reason, d.result.Message = report.Stops, string(reason), message
	d.result.To, d.result.Alternatives, d.result.AfterSeconds, d.result.StartsHost = "", nil, 0, false
	if reason == simulation.OtherScheduler || reason == reasonOtherController {
		d.result.Outcome = report.Unknown
	}
}

// stop records an obstacle that no placement can remove.
func (d *displacedPod) stop(reason simulation.Reason, message string) {
	d.setObstacle(reason, message)
	d.pending = false
}

func (d *displacedPod) key() string { return d.pod.Namespace + "/" + d.pod.Name }
