//go:build system

package differential

import (
	"slices"
	"strconv"
	"strings"

	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/utils/ptr"
)

// findPending names something that a controller has still to do, or returns "". It must know each timer that both sides
// have, because they look equal until the first of the two fires.
func (v view) findPending() string {
	if len(objectsOf[*corev1.ServiceAccount](v)) == 0 {
		return "the namespace has no ServiceAccount"
	}
	for _, it := range v.items {
		if reason := v.pendingFor(it.object); reason != "" {
			return it.title + " " + reason
		}
	}
	return ""
}

func (v view) pendingFor(o object) string {
	if pod, ok := o.(*corev1.Pod); ok {
		return v.pendingForPod(pod)
	}
	if o == nil || o.GetDeletionTimestamp() != nil {
		return ""
	}
	observed := o.GetGeneration()
	switch o := o.(type) {
	case *appsv1.Deployment:
		observed = o.Status.ObservedGeneration
	case *appsv1.ReplicaSet:
		observed = o.Status.ObservedGeneration
	case *appsv1.StatefulSet:
		observed = o.Status.ObservedGeneration
	case *appsv1.DaemonSet:
		observed = o.Status.ObservedGeneration
	case *policyv1.PodDisruptionBudget:
		if !syncFailed(o) {
			observed = o.Status.ObservedGeneration
		}
	case *corev1.ResourceQuota:
		if !equality.Semantic.DeepEqual(o.Spec.Hard, o.Status.Hard) {
			return "has not been counted"
		}
	case *batchv1.Job:
		if v.lacksPods(o) {
			return "is in the backoff after a failed pod"
		}
	case *corev1.Node:
		if !hasLifecycleTaints(o) {
			return "has taints that do not match its conditions"
		}
	}
	if observed != o.GetGeneration() {
		return "has a generation that its controller has not observed"
	}
	return ""
}

func (v view) pendingForPod(pod *corev1.Pod) string {
	bound := pod.Spec.NodeName != ""
	switch {
	case bound && v.node(pod.Spec.NodeName) == nil && !isReleased(pod):
		return "is on a deleted node"
	case bound && isTerminating(pod) && isOutOfService(v.node(pod.Spec.NodeName)):
		return "is on a node that is out of service"
	case !bound && pod.DeletionTimestamp != nil && !isTerminal(pod):
		return "has been deleted without a node, and has not been marked as failed"
	case ownerKind(pod) == "DaemonSet" && isTerminal(pod) && pod.DeletionTimestamp == nil:
		return "has ended, and its DaemonSet is in backoff"
	case !bound && pod.Spec.SchedulerName == corev1.DefaultSchedulerName && podCondition(pod, corev1.PodScheduled) == nil:
		return "has not been seen by the scheduler"
	}
	return ""
}

func (v view) node(name string) *corev1.Node {
	for _, node := range objectsOf[*corev1.Node](v) {
		if node.Name == name {
			return node
		}
	}
	return nil
}

func isOutOfService(node *corev1.Node) bool {
	return hasFailed(node) && slices.ContainsFunc(node.Spec.Taints, func(t corev1.Taint) bool { return t.Key == corev1.TaintNodeOutOfService })
}

func hasLifecycleTaints(node *corev1.Node) bool {
	var got, want []string
	for _, taint := range node.Spec.Taints {
		if taint.Key == corev1.TaintNodeNotReady || taint.Key == corev1.TaintNodeUnreachable {
			got = append(got, taint.Key)
		}
	}
	switch nodeReadiness(node) {
	case corev1.ConditionFalse:
		want = []string{corev1.TaintNodeNotReady, corev1.TaintNodeNotReady}
	case corev1.ConditionUnknown:
		want = []string{corev1.TaintNodeUnreachable, corev1.TaintNodeUnreachable}
	}
	return slices.Equal(got, want)
}

// lacksPods reports whether a running Job has fewer pods than its spec asks for.
func (v view) lacksPods(job *batchv1.Job) bool {
	spec, status := job.Spec, job.Status
	if *spec.Suspend || spec.ManagedBy != nil || isDecided(job) || spec.Completions == nil && status.Succeeded > 0 {
		return false
	}
	want := *spec.Parallelism
	if spec.Completions != nil {
		want = min(want, *spec.Completions-status.Succeeded-countIndexes(ptr.Deref(status.FailedIndexes, "")))
	}
	for _, pod := range objectsOf[*corev1.Pod](v) {
		if metav1.IsControlledBy(pod, job) && (isActive(pod) || !isTerminal(pod) && *spec.PodReplacementPolicy == batchv1.Failed) {
			want--
		}
	}
	return want > 0
}

// isDecided reports whether the Job has ended, or waits for its pods in order to end.
func isDecided(job *batchv1.Job) bool {
	return slices.ContainsFunc(job.Status.Conditions, func(c batchv1.JobCondition) bool { return c.Type != batchv1.JobSuspended })
}

// countIndexes returns the size of a list such as "1,3-5".
func countIndexes(list string) (n int32) {
	for interval := range strings.FieldsFuncSeq(list, func(r rune) bool { return r == ',' }) {
		ends := strings.Split(interval, "-")
		first, _ := strconv.Atoi(ends[0]) // The API server has validated the list.
		last, _ := strconv.Atoi(ends[len(ends)-1])
		n += int32(last - first + 1)
	}
	return n
}
