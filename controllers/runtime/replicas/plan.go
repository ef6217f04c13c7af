package replicas

import (
	"cmp"
	"math"
	"slices"
	"strconv"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/tripod-cluster/tripod/controllers/runtime/podstate"
	"github.com/tripod-cluster/tripod/internal/kube/podtable"
)

// burst bounds the pods created or deleted in one reconcile; upstream's value.
const burst = 500

// plan is what a ReplicaSet needs.
type plan struct {
	create int
	delete []*podtable.Row
}

// decide compares the wanted replicas with the active pods. related are the
// active pods of all ReplicaSets of the same Deployment: of two equal pods the
// one that shares its node with more of them goes first.
func decide(rs *appsv1.ReplicaSet, active, related []*podtable.Row, now time.Time) plan {
	want := int(*rs.Spec.Replicas)
	switch {
	case len(active) < want:
		return plan{create: min(want-len(active), burst)}
	case len(active) > want:
		n := min(len(active)-want, burst)
		return plan{delete: victims(active, related, n, now)}
	}
	return plan{}
}

// victims returns the n pods whose loss hurts least.
func victims(active, related []*podtable.Row, n int, now time.Time) []*podtable.Row {
	if n == len(active) {
		return active
	}
	onNode := map[string]int{}
	for _, p := range related {
		if isActive(p) {
			onNode[p.NodeName]++
		}
	}
	sorted := slices.Clone(active)
	slices.SortStableFunc(sorted, func(a, b *podtable.Row) int { return compare(a, b, onNode, now) })
	return sorted[:n]
}

// compare orders pods by how readily they are given up: not bound, then not
// running, then not ready, then by deletion cost, crowded node, short time
// ready, many restarts, youth. The order is that of the ReplicaSet controller
// as documented for the annotation controller.kubernetes.io/pod-deletion-cost.
func compare(a, b *podtable.Row, onNode map[string]int, now time.Time) int {
	return cmp.Or(
		falseFirst(a.NodeName != "", b.NodeName != ""),
		cmp.Compare(phaseOrder(a), phaseOrder(b)),
		falseFirst(a.Ready(), b.Ready()),
		cmp.Compare(deletionCost(a), deletionCost(b)),
		-cmp.Compare(onNode[a.NodeName], onNode[b.NodeName]),
		cmp.Compare(magnitude(readySince(a), now), magnitude(readySince(b), now)),
		-cmp.Compare(podstate.Restarts(a.Template), podstate.Restarts(b.Template)),
		cmp.Compare(magnitude(a.CreationTimestamp, now), magnitude(b.CreationTimestamp, now)),
		cmp.Compare(a.UID, b.UID),
	)
}

func falseFirst(a, b bool) int {
	switch {
	case a == b:
		return 0
	case !a:
		return -1
	}
	return 1
}

func phaseOrder(p *podtable.Row) int {
	switch p.Phase {
	case corev1.PodPending, "":
		return 0
	case corev1.PodUnknown:
		return 1
	}
	return 2
}

func deletionCost(p *podtable.Row) int32 {
	n, err := strconv.ParseInt(p.Annotations[corev1.PodDeletionCost], 10, 32)
	if err != nil {
		return 0
	}
	return int32(n)
}

func readySince(p *podtable.Row) metav1.Time {
	if p.Ready() {
		return p.ReadyTransitionTime
	}
	return metav1.Time{}
}

// magnitude is the power of two of an age. Comparing only that keeps the choice
// among pods of about one age random, which spreads it over the nodes.
func magnitude(t metav1.Time, now time.Time) int {
	age := now.Sub(t.Time)
	if t.IsZero() || age <= 0 {
		return -1
	}
	return int(math.Log2(float64(age)))
}

func isActive(p *podtable.Row) bool { return !p.Terminal() && p.DeletionTimestamp == nil }

// split sorts pods into replicas and pods on their way out.
func split(pods []*podtable.Row) (active, terminating []*podtable.Row) {
	for _, p := range pods {
		switch {
		case isActive(p):
			active = append(active, p)
		case !p.Terminal():
			terminating = append(terminating, p)
		}
	}
	return active, terminating
}

// status computes the status of rs. manageErr is why pods could not be created
// or deleted. It also returns when a pod that is ready now becomes available,
// or 0.
func status(rs *appsv1.ReplicaSet, active, terminating []*podtable.Row, manageErr error, now time.Time, since func(time.Time) time.Duration) (appsv1.ReplicaSetStatus, time.Duration) {
	s := *rs.Status.DeepCopy()
	s.ObservedGeneration = rs.Generation
	s.Replicas = int32(len(active))
	s.FullyLabeledReplicas, s.ReadyReplicas, s.AvailableReplicas = 0, 0, 0
	going := int32(len(terminating))
	s.TerminatingReplicas = &going
	var next time.Duration
	readiness := corev1.Pod{Status: corev1.PodStatus{Conditions: make([]corev1.PodCondition, 1)}} // reused for all rows
	template := labels.SelectorFromSet(rs.Spec.Template.Labels)
	for _, p := range active {
		if template.Matches(labels.Set(p.Labels)) {
			s.FullyLabeledReplicas++
		}
		readiness.Status.Conditions[0] = corev1.PodCondition{Type: corev1.PodReady, Status: p.ReadyStatus, LastTransitionTime: p.ReadyTransitionTime}
		wait, ready := podstate.AvailableIn(&readiness, time.Duration(rs.Spec.MinReadySeconds)*time.Second, since)
		if !ready {
			continue
		}
		s.ReadyReplicas++
		if wait == 0 {
			s.AvailableReplicas++
		} else if next == 0 || wait < next {
			next = wait
		}
	}
	failing := slices.IndexFunc(s.Conditions, func(c appsv1.ReplicaSetCondition) bool {
		return c.Type == appsv1.ReplicaSetReplicaFailure
	})
	switch {
	case manageErr == nil && failing >= 0:
		s.Conditions = slices.Delete(s.Conditions, failing, failing+1)
	case manageErr != nil && failing < 0:
		reason := "FailedCreate"
		if len(active) > int(*rs.Spec.Replicas) {
			reason = "FailedDelete"
		}
		s.Conditions = append(s.Conditions, appsv1.ReplicaSetCondition{
			Type: appsv1.ReplicaSetReplicaFailure, Status: corev1.ConditionTrue,
			LastTransitionTime: metav1.NewTime(now), Reason: reason, Message: manageErr.Error(),
		})
	}
	return s, next
}
