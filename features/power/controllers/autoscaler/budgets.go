package autoscaler

import (
	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
)

// disruptionBudgets holds, by namespace, what is left of the PodDisruptionBudgets after the drains planned so far.
type disruptionBudgets map[string][]*disruptionBudget

type disruptionBudget struct {
	name     string
	selector labels.Selector
	allowed  int32
}

func newDisruptionBudgets(objects []*policyv1.PodDisruptionBudget) disruptionBudgets {
	budgets := disruptionBudgets{}
	for _, object := range objects {
		// The eviction API also ignores a budget with an invalid selector.
		if selector, err := metav1.LabelSelectorAsSelector(object.Spec.Selector); err == nil {
			budgets[object.Namespace] = append(budgets[object.Namespace], &disruptionBudget{object.Name, selector, object.Status.DisruptionsAllowed})
		}
	}
	return budgets
}

func (b disruptionBudgets) matching(pod *corev1.Pod) (matches []*disruptionBudget) {
	for _, budget := range b[pod.Namespace] {
		if budget.selector.Matches(labels.Set(pod.Labels)) {
			matches = append(matches, budget)
		}
	}
	return matches
}

// blocker says why the pods of one node cannot be evicted, or returns "". One allowed disruption is enough for all of
// them, because they can be evicted one after another.
func (b disruptionBudgets) blocker(pods []*corev1.Pod) string {
	for _, pod := range pods {
		switch matches := b.matching(pod); {
		case len(matches) > 1:
			return "pod " + podName(pod) + " has several disruption budgets and cannot be evicted"
		case len(matches) == 1 && matches[0].allowed < 1:
			return "the disruption budget " + matches[0].name + " does not allow the eviction of pod " + podName(pod)
		}
	}
	return ""
}

func (b disruptionBudgets) spend(pods []*corev1.Pod) {
	for _, pod := range pods {
		for _, budget := range b.matching(pod) {
			budget.allowed--
		}
	}
}
