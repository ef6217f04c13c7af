package whatif

import (
	"maps"
	"math"
	"slices"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/klog/v2"

	"github.com/tripod-cluster/tripod/api/fencing"
	"github.com/tripod-cluster/tripod/api/fencing/fencednode"
	"github.com/tripod-cluster/tripod/api/fencing/podclass"
	"github.com/tripod-cluster/tripod/api/machine"
	"github.com/tripod-cluster/tripod/features/whatif/report"
	"github.com/tripod-cluster/tripod/internal/kube/kubenode"
	"github.com/tripod-cluster/tripod/scheduling/simulation"
)

// delaySeconds returns how long after its failure a node is fenced.
func (f Fencing) delaySeconds() int64 {
	return int64(fencing.ExpiredAfter(time.Duration(f.LeaseSeconds)*time.Second) / time.Second)
}

var unreachableTaint = v1.Taint{Key: v1.TaintNodeUnreachable, Effect: v1.TaintEffectNoExecute}

// fencingObstacle says why a failed node would not be fenced, or returns "" if it would be.
func (a *Analyzer) fencingObstacle(node string, quorum report.Quorum) string {
	switch {
	case !a.cluster.Fencing.Enabled:
		return "fencing is disabled"
	case !quorum.Survives:
		return "the control plane would lose its quorum"
	case !a.cluster.Fencing.Fenceable(node) && machine.OffOnPurpose(a.hosts[node].node):
		return "the host is already switched off"
	case !a.cluster.Fencing.Fenceable(node) && a.cluster.Fencing.Paused:
		return "fencing is paused until the hosts are back from the site's power-off"
	case !a.cluster.Fencing.Fenceable(node):
		return "the node cannot be fenced now (see `controld fencing status`)"
	}
	return ""
}

// classify decides whether a pod is fenced. Some exemptions depend on mounts that only the pod's node sees.
func (a *Analyzer) classify(pod *v1.Pod) podclass.Class {
	class := podclass.Classify(pod, a.sim.BoundVolume)
	if !class.Exempt && a.cluster.Fencing.Exempt[string(pod.UID)] {
		return podclass.Class{Exempt: true, Reason: podclass.UnfilterableStorage, Message: "the packet filter is not known to cut off its storage"}
	}
	return class
}

// failNode applies a power loss to the simulation. The Node stays, because it remains a topology domain in reality.
func (a *Analyzer) failNode(node *v1.Node, answer report.Host) (displaced []*displacedPod) {
	failed := *node
	failed.Spec.Taints = append(slices.Clip(node.Spec.Taints), unreachableTaint, v1.Taint{Key: v1.TaintNodeUnreachable, Effect: v1.TaintEffectNoSchedule})
	if answer.Fenced {
		failed.Spec.Taints = append(failed.Spec.Taints, fencednode.Taint())
	}
	a.sim.SetNode(&failed)
	for _, pod := range a.sim.PodsOn(node.Name) {
		d, class := newDisplacedPod(a.sim, pod), a.classify(pod)
		switch {
		case !answer.Quorum.Survives:
			if d.pending {
				d.stop(reasonNoQuorum, "no pod is replaced while the control plane has no quorum")
			}
		case !answer.Fenced:
			a.evictByTaint(d, int64(a.cluster.NodeGracePeriod/time.Second), answer.NotFencedBecause)
		case class.Exempt:
			a.evictByTaint(d, min(a.cluster.Fencing.delaySeconds(), int64(a.cluster.NodeGracePeriod/time.Second)), "it is exempt from fencing because "+class.Message)
		default:
			a.sim.RemovePod(pod)
			d.delaySeconds = a.cluster.Fencing.delaySeconds()
		}
		if pod.DeletionTimestamp == nil {
			displaced = append(displaced, d)
		}
	}
	return displaced
}

// evictByTaint models the eviction of a pod that is not fenced. No node confirms that the pod has stopped, so it stays
// in the API as a terminating pod, and keeps its name, its volumes and its devices.
func (a *Analyzer) evictByTaint(d *displacedPod, taintedAfterSeconds int64, notFencedBecause string) {
	seconds, evicted := tolerationSeconds(d.pod)
	if evicted {
		terminating := *d.pod
		terminating.DeletionTimestamp = &metav1.Time{}
		a.sim.AddPod(&terminating)
	}
	controller := a.sim.ControllerOf(d.pod)
	switch claim := a.exclusiveClaim(d.pod); {
	case !d.pending:
	case !evicted:
		d.stop(simulation.ToleratesTaints, "it tolerates an unreachable node without a time limit, and "+notFencedBecause)
	case waitsForTermination(controller):
		d.stop(reasonNotFenced, "its controller waits until the pod has provably stopped, and "+notFencedBecause)
	case claim != "":
		d.stop(simulation.VolumeInUse, "PVC "+claim+" stays in use until the pod has provably stopped, and "+notFencedBecause)
	case controller == nil:
		d.stop(reasonOtherController, "its controller may wait until the pod has provably stopped, and "+notFencedBecause)
	default:
		d.delaySeconds = taintedAfterSeconds + seconds
	}
}

// tolerationSeconds returns how long a pod stays on an unreachable node. The first matching toleration counts.
func tolerationSeconds(pod *v1.Pod) (seconds int64, limited bool) {
	for _, toleration := range pod.Spec.Tolerations {
		switch {
		case !toleration.ToleratesTaint(klog.Background(), &unreachableTaint, false):
		case toleration.TolerationSeconds == nil:
			return 0, false
		default:
			return min(max(*toleration.TolerationSeconds, 0), math.MaxInt32), true
		}
	}
	return 0, true
}

func waitsForTermination(controller metav1.Object) bool {
	switch c := controller.(type) {
	case *appsv1.StatefulSet:
		return true
	case *batchv1.Job:
		return c.Spec.PodFailurePolicy != nil || c.Spec.PodReplacementPolicy != nil && *c.Spec.PodReplacementPolicy == batchv1.Failed
	}
	return false
}

// exclusiveClaim returns a PVC that no other node can use while the pod exists, or "".
func (a *Analyzer) exclusiveClaim(pod *v1.Pod) string {
	for _, volume := range pod.Spec.Volumes {
		if volume.PersistentVolumeClaim == nil {
			continue
		}
		claim := volume.PersistentVolumeClaim.ClaimName
		pv := a.sim.BoundVolume(pod.Namespace, claim)
		if pv == nil || slices.Contains(pv.Spec.AccessModes, v1.ReadWriteMany) || slices.Contains(pv.Spec.AccessModes, v1.ReadOnlyMany) {
			continue
		}
		if slices.Contains(pv.Spec.AccessModes, v1.ReadWriteOncePod) {
			return claim
		}
		for _, attachment := range a.sim.Objects().Attachments(pod.Spec.NodeName) {
			if name := attachment.Spec.Source.PersistentVolumeName; name != nil && *name == pv.Name {
				return claim
			}
		}
	}
	return ""
}

// podsWithExpiredLease returns the fenced pods on the other nodes that could not renew their lease without the control
// plane and without the lost host.
func (a *Analyzer) podsWithExpiredLease(lost string) (pods []*v1.Pod) {
	isDown := func(name string) bool { return name == lost || !kubenode.IsReady(a.hosts[name].node) }
	for _, node := range slices.Sorted(maps.Keys(a.cluster.Fencing.Witnesses)) {
		witnesses := a.cluster.Fencing.Witnesses[node]
		if isDown(node) || len(witnesses) == 0 || len(slices.DeleteFunc(slices.Clone(witnesses), isDown)) >= fencing.RenewalQuorum(len(witnesses)) {
			continue
		}
		for _, pod := range a.sim.PodsOn(node) {
			if pod.DeletionTimestamp == nil && !a.classify(pod).Exempt {
				pods = append(pods, pod)
			}
		}
	}
	return pods
}
