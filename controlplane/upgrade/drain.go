package upgrade

import (
	"context"
	"fmt"
	"slices"

	v1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/client-go/kubernetes"
)

// TaintKey keeps new pods from a node that has its turn. It is no cordon: that is an admin's, who may set it at any time,
// and an upgrade could not tell theirs from its own.
const TaintKey = "tripod.dev/upgrade"

func ours(t v1.Taint) bool { return t.Key == TaintKey }

// taint has the one node have the taint, and no other. It returns since when.
func taint(ctx context.Context, kube kubernetes.Interface, nodes []*v1.Node, name string) (since metav1.Time, err error) {
	for _, n := range nodes {
		i := slices.IndexFunc(n.Spec.Taints, ours)
		if n.Name == name && i >= 0 && n.Spec.Taints[i].TimeAdded != nil {
			since = *n.Spec.Taints[i].TimeAdded
		}
		if n.Name == name == (i >= 0) {
			continue
		}
		n = n.DeepCopy()
		if n.Spec.Taints = slices.DeleteFunc(n.Spec.Taints, ours); n.Name == name {
			since = metav1.Now()
			n.Spec.Taints = append(n.Spec.Taints, v1.Taint{Key: TaintKey, Effect: v1.TaintEffectNoSchedule, TimeAdded: &since})
		}
		if _, err := kube.CoreV1().Nodes().Update(ctx, n, metav1.UpdateOptions{}); err != nil {
			return since, fmt.Errorf("set the taints of node %s: %w", n.Name, err)
		}
	}
	return since, nil
}

// leaves tells whether a drain is about a pod: not those that belong to their node, or have ended.
func leaves(p *v1.Pod) bool {
	owner := metav1.GetControllerOf(p)
	return p.Spec.NodeName != "" && p.Status.Phase != v1.PodSucceeded && p.Status.Phase != v1.PodFailed &&
		p.Annotations[v1.MirrorPodAnnotationKey] == "" && (owner == nil || owner.Kind != "DaemonSet")
}

// drain evicts the pods of a node, as their disruption budgets let it, and names those that are still there.
func drain(ctx context.Context, kube kubernetes.Interface, node string, since metav1.Time) (staying []string, err error) {
	pods, err := kube.CoreV1().Pods("").List(ctx, metav1.ListOptions{FieldSelector: "spec.nodeName=" + node})
	if err != nil {
		return nil, fmt.Errorf("list the pods of node %s: %w", node, err)
	}
	for i := range pods.Items {
		p := &pods.Items[i]
		tolerates := slices.ContainsFunc(p.Spec.Tolerations, func(t v1.Toleration) bool {
			return t.Key == TaintKey || t.Key == "" && t.Effect != v1.TaintEffectNoExecute
		})
		if !leaves(p) || tolerates && !p.CreationTimestamp.Before(&since) { // it would come back for ever
			continue
		}
		why := "is ending"
		if p.DeletionTimestamp == nil {
			// Not by the typed client, which waits and asks again where a budget says no.
			err := kube.CoreV1().RESTClient().Post().Namespace(p.Namespace).Resource("pods").Name(p.Name).SubResource("eviction").MaxRetries(0).
				Body(&policyv1.Eviction{ObjectMeta: metav1.ObjectMeta{Namespace: p.Namespace, Name: p.Name}, DeleteOptions: &metav1.DeleteOptions{Preconditions: metav1.NewUIDPreconditions(string(p.UID))}}).Do(ctx).Error()
			if err != nil && !apierrors.IsNotFound(err) {
				why = "stays: " + err.Error()
			}
		}
		staying = append(staying, fmt.Sprintf("pod %s/%s %s", p.Namespace, p.Name, why))
	}
	return staying, nil
}

// undrainable says what would keep the nodes from being drained, or be lost by it.
func undrainable(pods []*v1.Pod, budgets []policyv1.PodDisruptionBudget, drained func(node string) bool) (stops []string) {
	pods = slices.DeleteFunc(slices.Clone(pods), func(p *v1.Pod) bool { return !leaves(p) || !drained(p.Spec.NodeName) || p.DeletionTimestamp != nil })
	for _, p := range pods {
		if metav1.GetControllerOf(p) == nil {
			stops = append(stops, fmt.Sprintf("pod %s/%s has no controller, and nobody would make it again after the drain of %s: delete it, or --skip the node", p.Namespace, p.Name, p.Spec.NodeName))
		}
	}
	for _, b := range budgets {
		selector, err := metav1.LabelSelectorAsSelector(b.Spec.Selector)
		if err == nil && b.Status.DisruptionsAllowed == 0 && slices.ContainsFunc(pods, func(p *v1.Pod) bool { return p.Namespace == b.Namespace && selector.Matches(labels.Set(p.Labels)) }) {
			stops = append(stops, fmt.Sprintf("the disruption budget %s/%s lets no pod go (%d are healthy, it wants %d): add replicas, or loosen it", b.Namespace, b.Name, b.Status.CurrentHealthy, b.Status.DesiredHealthy))
		}
	}
	slices.Sort(stops)
	return stops
}
