package statefulset

import (
	"slices"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// The reasons of the condition Progressing are those of upstream, because clients wait for them.
const (
	reasonRecreateInProgress = "RecreateInProgress"
	reasonRecreateCompleted  = "RecreateCompleted"
)

func (s state) recreates() bool {
	return s.set.Spec.UpdateStrategy.Type == appsv1.RecreateStatefulSetStrategyType
}

// isOld reports whether the pod exists and has a revision other than the update's. It may be terminating.
func (s state) isOld(n numbered) bool { return n.pod != nil && revisionOf(n.pod) != s.update }

func (s state) countOldPods() (count int) {
	for _, n := range slices.Concat(s.replicas, s.condemned) {
		if s.isOld(n) {
			count++
		}
	}
	return count
}

// awaitsOldPods reports whether the strategy Recreate forbids new pods for now.
func (s state) awaitsOldPods() bool { return s.recreates() && s.countOldPods() > 0 }

// deleteOldPods deletes all old pods at once, whatever the pod management policy is.
func (s state) deleteOldPods() plan {
	var p plan
	for _, n := range s.replicas {
		if s.isOld(n) && n.pod.DeletionTimestamp == nil {
			p.delete = append(p.delete, n.pod)
		}
	}
	for _, n := range s.condemned {
		if s.isOld(n) && n.pod.DeletionTimestamp == nil {
			p.condemn = append(p.condemn, n)
		}
	}
	return p
}

// setRecreateProgress updates the condition Progressing in a result of s.status. A set gets the condition with its first
// update by the strategy Recreate.
func (s state) setRecreateProgress(status *appsv1.StatefulSetStatus, now time.Time) {
	if !s.recreates() {
		return
	}
	i := slices.IndexFunc(status.Conditions, func(c appsv1.StatefulSetCondition) bool { return c.Type == appsv1.StatefulSetProgressing })
	next := appsv1.StatefulSetCondition{
		Type: appsv1.StatefulSetProgressing, Status: corev1.ConditionTrue, Reason: reasonRecreateInProgress, LastTransitionTime: metav1.NewTime(now),
	}
	switch {
	case s.complete(*status) && (i >= 0 || s.current != s.update):
		next.Status, next.Reason, next.Message = corev1.ConditionFalse, reasonRecreateCompleted, "All pods have been recreated"
	case s.set.DeletionTimestamp != nil:
		return
	case s.awaitsOldPods():
		next.Message = "Waiting for the old pods to end"
	case s.current != s.update, i >= 0 && status.Conditions[i].Status == corev1.ConditionTrue: // The latter is a rollback.
		next.Message = "Waiting for the new pods to become ready"
	default:
		return
	}
	if i < 0 {
		status.Conditions = append(status.Conditions, next)
		return
	}
	if status.Conditions[i].Status == next.Status {
		next.LastTransitionTime = status.Conditions[i].LastTransitionTime
	}
	status.Conditions[i] = next
}
