package upgrade

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"

	v1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"
)

const (
	// TaintKey marks the node that an upgrade drains, and records since when. The node is cordoned too, because operators of
	// databases watch for a cordon to move their primary.
	TaintKey = "tripod.dev/upgrade"
	// CordonAnnotation is on a node that an upgrade has cordoned. A cordon without it is an administrator's and is never lifted.
	CordonAnnotation = "tripod.dev/upgrade-cordon"

	fieldManager = "tripod-upgrade"
)

func isUpgradeTaint(t v1.Taint) bool { return t.Key == TaintKey }

// drainStartTime returns when an upgrade began to drain the node, or nil.
func drainStartTime(n *v1.Node) *metav1.Time {
	if i := slices.IndexFunc(n.Spec.Taints, isUpgradeTaint); i >= 0 {
		return n.Spec.Taints[i].TimeAdded
	}
	return nil
}

// hasUpgradeTaintOrCordon reports whether an upgrade has left its taint or its cordon on the node.
func hasUpgradeTaintOrCordon(n *v1.Node) bool {
	return slices.ContainsFunc(n.Spec.Taints, isUpgradeTaint) || metav1.HasAnnotation(n.ObjectMeta, CordonAnnotation)
}

// cordonedByOthers reports whether another client has set spec.unschedulable. That is the case when an administrator has
// lifted the upgrade's cordon and set a new one, which leaves the annotation in place.
func cordonedByOthers(n *v1.Node) bool {
	return slices.ContainsFunc(n.ManagedFields, func(e metav1.ManagedFieldsEntry) bool {
		var fields struct {
			Spec map[string]json.RawMessage `json:"f:spec"`
		}
		b, err := json.Marshal(e.FieldsV1)
		return e.Manager != fieldManager && err == nil && json.Unmarshal(b, &fields) == nil && fields.Spec["f:unschedulable"] != nil
	})
}

// cordon taints and cordons the node. The annotation is written in the same update as the cordon, so that every later leader
// knows whose cordon it is.
func cordon(n *v1.Node) {
	if drainStartTime(n) == nil {
		now := metav1.Now().Rfc3339Copy()
		n.Spec.Taints = append(slices.DeleteFunc(n.Spec.Taints, isUpgradeTaint), v1.Taint{Key: TaintKey, Effect: v1.TaintEffectNoSchedule, TimeAdded: &now})
	}
	if !n.Spec.Unschedulable {
		n.Spec.Unschedulable = true
		metav1.SetMetaDataAnnotation(&n.ObjectMeta, CordonAnnotation, "true")
	}
}

// uncordon undoes what cordon did, and nothing else.
func uncordon(n *v1.Node) {
	n.Spec.Taints = slices.DeleteFunc(n.Spec.Taints, isUpgradeTaint)
	if metav1.HasAnnotation(n.ObjectMeta, CordonAnnotation) && !cordonedByOthers(n) {
		n.Spec.Unschedulable = false
	}
	delete(n.Annotations, CordonAnnotation)
}

// syncCordons cordons the node with the given name, if any, and releases every other node that an upgrade has marked. It
// returns when the drain of the named node began. nodes may come from a cache: a node is read again before it is changed.
func syncCordons(ctx context.Context, kube kubernetes.Interface, nodes []*v1.Node, name string) (since metav1.Time, err error) {
	for _, n := range nodes {
		drained := n.Name == name
		if drained && (drainStartTime(n) == nil || !n.Spec.Unschedulable) || !drained && hasUpgradeTaintOrCordon(n) {
			change := uncordon
			if drained {
				change = cordon
			}
			if n, err = updateNode(ctx, kube, n.Name, change); apierrors.IsNotFound(err) {
				continue
			} else if err != nil {
				return since, err
			}
		}
		if at := drainStartTime(n); drained && at != nil {
			since = *at
		}
	}
	return since, nil
}

func updateNode(ctx context.Context, kube kubernetes.Interface, name string, change func(*v1.Node)) (*v1.Node, error) {
	n, err := kube.CoreV1().Nodes().Get(ctx, name, metav1.GetOptions{})
	if err != nil {
		return nil, fmt.Errorf("update the cordon of node %s: %w", name, err)
	}
	change(n)
	n, err = kube.CoreV1().Nodes().Update(ctx, n, metav1.UpdateOptions{FieldManager: fieldManager})
	if err != nil {
		return nil, fmt.Errorf("update the cordon of node %s: %w", name, err)
	}
	return n, nil
}

// listNodes reads the nodes from the API instead of a cache.
func listNodes(ctx context.Context, kube kubernetes.Interface) (nodes []*v1.Node, err error) {
	list, err := kube.CoreV1().Nodes().List(ctx, metav1.ListOptions{})
	if err != nil {
		return nil, fmt.Errorf("list nodes: %w", err)
	}
	for i := range list.Items {
		nodes = append(nodes, &list.Items[i])
	}
	return nodes, nil
}
