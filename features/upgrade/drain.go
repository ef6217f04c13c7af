package upgrade

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	v1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/client-go/kubernetes"

	"github.com/tripod-cluster/tripod/api/health"
)

// isDrainable reports whether a drain evicts the pod. DaemonSet pods, mirror pods and finished pods stay.
func isDrainable(p *v1.Pod) bool {
	owner := metav1.GetControllerOf(p)
	return p.Spec.NodeName != "" && p.Status.Phase != v1.PodSucceeded && p.Status.Phase != v1.PodFailed &&
		p.Annotations[v1.MirrorPodAnnotationKey] == "" && (owner == nil || owner.Kind != "DaemonSet")
}

// drain evicts a node's pods as far as their disruption budgets allow, and describes the pods that remain.
func drain(ctx context.Context, kube kubernetes.Interface, node string, since metav1.Time) (remaining []string, err error) {
	pods, err := kube.CoreV1().Pods("").List(ctx, metav1.ListOptions{FieldSelector: "spec.nodeName=" + node})
	if err != nil {
		return nil, fmt.Errorf("list the pods of node %s: %w", node, err)
	}
	for i := range pods.Items {
		p := &pods.Items[i]
		tolerates := slices.ContainsFunc(p.Spec.Tolerations, func(t v1.Toleration) bool {
			return t.Key == TaintKey || t.Key == "" && t.Effect != v1.TaintEffectNoExecute
		})
		if !isDrainable(p) || tolerates && !p.CreationTimestamp.Before(&since) { // a replacement pod that tolerates the taint would be evicted and recreated forever
			continue
		}
		why := "is terminating"
		if p.DeletionTimestamp == nil {
			// Avoid the typed client, which waits and retries when a disruption budget rejects the eviction.
			err := kube.CoreV1().RESTClient().Post().Namespace(p.Namespace).Resource("pods").Name(p.Name).SubResource("eviction").MaxRetries(0).
				Body(&policyv1.Eviction{ObjectMeta: metav1.ObjectMeta{Namespace: p.Namespace, Name: p.Name}, DeleteOptions: &metav1.DeleteOptions{Preconditions: metav1.NewUIDPreconditions(string(p.UID))}}).Do(ctx).Error()
			if err != nil && !apierrors.IsNotFound(err) {
				why = "cannot be evicted: " + err.Error()
			}
		}
		remaining = append(remaining, fmt.Sprintf("pod %s/%s %s", p.Namespace, p.Name, why))
	}
	return remaining, nil
}

// checkDrain is the preflight check of a drain. Pods that the drain would lose stop the upgrade. A disruption budget at zero
// is only a warning: database operators keep such a budget for their primary, and move it when its node is cordoned.
func checkDrain(pods []*v1.Pod, budgets []policyv1.PodDisruptionBudget, drained func(node string) bool) (problems health.Report, warnings []string) {
	pods = slices.DeleteFunc(slices.Clone(pods), func(p *v1.Pod) bool {
		return !isDrainable(p) || !drained(p.Spec.NodeName) || p.DeletionTimestamp != nil
	})
	for _, p := range pods {
		if metav1.GetControllerOf(p) == nil {
			problems = append(problems, health.CheckDrain.Fail(fmt.Sprintf("pod %s/%s has no controller and would not be recreated after the drain of %s", p.Namespace, p.Name, p.Spec.NodeName),
				"delete it, or --skip the node"))
		}
	}
	for _, b := range budgets {
		selector, err := metav1.LabelSelectorAsSelector(b.Spec.Selector)
		if err == nil && b.Status.DisruptionsAllowed == 0 && slices.ContainsFunc(pods, func(p *v1.Pod) bool { return p.Namespace == b.Namespace && selector.Matches(labels.Set(p.Labels)) }) {
			cause := fmt.Sprintf("%d healthy, %d required", b.Status.CurrentHealthy, b.Status.DesiredHealthy)
			if b.Spec.MinAvailable == nil && b.Spec.MaxUnavailable == nil {
				cause = "it needs minAvailable or maxUnavailable"
			}
			warnings = append(warnings, fmt.Sprintf("the disruption budget %s/%s allows no eviction now (%s): unless an operator moves its pods off a cordoned node, the drain stops after %s; then add replicas or loosen the budget",
				b.Namespace, b.Name, cause, stageTimeouts[Drain]))
		}
	}
	slices.SortFunc(problems, func(a, b health.Result) int { return cmp.Compare(a.Message, b.Message) })
	slices.Sort(warnings)
	return problems, warnings
}

// checkSpaceForReplacements fails before any host is changed, because each drain would wait for its evictions in vain.
func (k *Coordinator) checkSpaceForReplacements() health.Report {
	if k.CheckSpace == nil {
		return nil
	}
	if err := k.CheckSpace(); err != nil {
		return health.Report{health.CheckDrain.Fail("evicted pods would not be replaced, because "+err.Error(), "then try again")}
	}
	return nil
}
