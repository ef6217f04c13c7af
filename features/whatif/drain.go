package whatif

import (
	"slices"

	v1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/tripod-cluster/tripod/features/whatif/report"
	"github.com/tripod-cluster/tripod/scheduling/simulation"
)

// drainNode applies a cordon and the evictions to the simulation.
func (a *Analyzer) drainNode(node *v1.Node) (displaced []*displacedPod) {
	a.sim.Cordon(node.Name)
	for _, pod := range a.sim.PodsOn(node.Name) {
		if pod.DeletionTimestamp == nil {
			displaced = append(displaced, newDisplacedPod(a.sim, pod))
		}
		if !simulation.BelongsToNode(pod) {
			a.sim.RemovePod(pod)
		}
	}
	return displaced
}

// blockingBudgets returns the budgets that can run out before a drain has finished. An eviction is returned to its
// budget only when the replacement is ready. It also returns budgets that share a pod, which the eviction API refuses.
func blockingBudgets(budgets []*policyv1.PodDisruptionBudget, pods []*displacedPod) (names []string) {
	budgetOfPod := map[*displacedPod]string{}
	for _, budget := range budgets {
		name := budget.Namespace + "/" + budget.Name
		selector, err := metav1.LabelSelectorAsSelector(budget.Spec.Selector)
		if err != nil {
			continue // The eviction API ignores such a budget too.
		}
		var evicted, notReplaced int32
		for _, d := range pods {
			if d.pod.Namespace != budget.Namespace || d.result.PreemptedBy != "" || simulation.BelongsToNode(d.pod) ||
				!simulation.IsPodReady(d.pod) || !selector.Matches(labels.Set(d.pod.Labels)) {
				continue
			}
			if other := budgetOfPod[d]; other != "" {
				names = append(names, other, name)
			}
			budgetOfPod[d] = name
			evicted++
			if d.result.Outcome == report.Stops {
				notReplaced++
			}
		}
		if allowed := budget.Status.DisruptionsAllowed; evicted > allowed && notReplaced >= allowed {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}
