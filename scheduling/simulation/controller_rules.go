package simulation

import (
	"cmp"
	"slices"
	"strings"

	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/tripod-cluster/tripod/internal/kube/podtable"
)

// PodSecurityCheck returns why Pod Security admission would reject a new pod, or "".
type PodSecurityCheck func(namespace string, meta *metav1.ObjectMeta, spec *v1.PodSpec) string

// SetPodSecurity makes NeverRecreated apply the check. Without one, every replacement is admitted.
func (s *Simulation) SetPodSecurity(check PodSecurityCheck) { s.podSecurity = check }

// NeverRecreated reports whether no controller would replace a pod that is lost together with the other pods of its
// node, and returns the explanation.
func (s *Simulation) NeverRecreated(pod *v1.Pod) (Placement, bool) {
	if metav1.GetControllerOfNoCopy(pod) == nil {
		return Placement{Reason: NoController, Message: "no controller would recreate it"}, true
	}
	if s.podSecurity != nil {
		if reason := s.podSecurity(pod.Namespace, &pod.ObjectMeta, &pod.Spec); reason != "" {
			return Placement{Reason: PodSecurity, Message: "Pod Security would reject its replacement: " + reason}, true
		}
	}
	job, ok := s.ControllerOf(pod).(*batchv1.Job)
	if !ok {
		return Placement{}, false
	}
	failed := job.Status.Failed + 1
	for _, sibling := range s.initialPodsOf(job) {
		if sibling.UID != pod.UID && sibling.NodeName == pod.Spec.NodeName {
			failed++
		}
	}
	switch action := disruptionAction(job); {
	case action == batchv1.PodFailurePolicyActionIgnore:
	case action != batchv1.PodFailurePolicyActionCount:
		return Placement{Reason: JobFails, Message: "its Job's podFailurePolicy has the action " + string(action) + " for a disruption"}, true
	case job.Spec.BackoffLimit != nil && failed > *job.Spec.BackoffLimit:
		return Placement{Reason: JobFails, Message: "its Job would exceed its backoffLimit"}, true
	}
	return Placement{}, false
}

func disruptionAction(job *batchv1.Job) batchv1.PodFailurePolicyAction {
	if policy := job.Spec.PodFailurePolicy; policy != nil {
		for _, rule := range policy.Rules {
			if slices.Contains(rule.OnPodConditions, batchv1.PodFailurePolicyOnPodConditionsPattern{Type: v1.DisruptionTarget, Status: v1.ConditionTrue}) {
				return rule.Action
			}
		}
	}
	return batchv1.PodFailurePolicyActionCount
}

// WaitsForPredecessor reports whether an OrderedReady StatefulSet would hold back a pod's replacement, and returns the
// explanation. isLost reports whether a pod was removed and has no replacement yet.
func (s *Simulation) WaitsForPredecessor(pod *v1.Pod, isLost func(types.UID) bool) (Placement, bool) {
	set, ok := s.ControllerOf(pod).(*appsv1.StatefulSet)
	if !ok || set.Spec.PodManagementPolicy == appsv1.ParallelPodManagement {
		return Placement{}, false
	}
	for _, sibling := range s.initialPodsOf(set) {
		if compareOrdinals(sibling, pod) < 0 && (!sibling.Ready() || sibling.DeletionTimestamp != nil || isLost(sibling.UID)) {
			return Placement{Reason: OrderedStart, Message: "its StatefulSet starts pods in order, and " + sibling.Name + " would not be ready"}, true
		}
	}
	return Placement{}, false
}

// compareOrdinals orders the pods of one StatefulSet, whose names differ only in their final number.
func compareOrdinals(a, b metav1.Object) int {
	first, second := strings.TrimRight(a.GetName(), replacementSuffix), strings.TrimRight(b.GetName(), replacementSuffix)
	return cmp.Or(cmp.Compare(len(first), len(second)), cmp.Compare(first, second))
}

// IsPodReady reports whether a pod has the condition Ready.
func IsPodReady(pod *v1.Pod) bool {
	return slices.ContainsFunc(pod.Status.Conditions, func(c v1.PodCondition) bool { return c.Type == v1.PodReady && c.Status == v1.ConditionTrue })
}

// initialPodsOf returns the unfinished pods that a controller had at the start of the simulation.
func (s *Simulation) initialPodsOf(controller metav1.Object) []*podtable.Row {
	if s.podsByController == nil {
		s.podsByController = map[types.UID][]*podtable.Row{}
		for _, pod := range s.initial.Rows {
			if owner := metav1.GetControllerOfNoCopy(pod); owner != nil && !pod.Terminal() {
				s.podsByController[owner.UID] = append(s.podsByController[owner.UID], pod)
			}
		}
	}
	return s.podsByController[controller.GetUID()]
}
