package peer

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/tripod-cluster/tripod/api/fencing"
	"github.com/tripod-cluster/tripod/api/fencing/fencednode"
)

// desiredNode returns the Node with the annotations and the taint that follow from its record, or nil if it has them.
func desiredNode(n nodeLease, enabled bool) *corev1.Node {
	next := *n.node
	next.Annotations = maps.Clone(next.Annotations)
	delete(next.Annotations, fencing.Annotation)
	delete(next.Annotations, fencednode.ReleasedVolumesAnnotation)
	// A node that was fenced must ask for a lease when it returns, even if fencing has been disabled since.
	if enabled || n.revokedOrFenced() {
		metav1.SetMetaDataAnnotation(&next.ObjectMeta, fencing.Annotation, fencing.Enabled)
	}
	if len(n.ReleasedVolumes) > 0 {
		metav1.SetMetaDataAnnotation(&next.ObjectMeta, fencednode.ReleasedVolumesAnnotation, strings.Join(n.ReleasedVolumes, ","))
	}
	taint, taints := fencednode.Taint(), slices.Clone(next.Spec.Taints)
	if n.Lease.State != fencing.Fenced {
		next.Spec.Taints = slices.DeleteFunc(taints, fencednode.IsFencingTaint)
	} else if !slices.ContainsFunc(taints, func(t corev1.Taint) bool { return t.MatchTaint(&taint) }) { // An operator's taint stays as it is.
		taint.TimeAdded = new(metav1.Now())
		next.Spec.Taints = append(taints, taint)
	}
	if len(next.Spec.Taints) == len(n.node.Spec.Taints) && maps.Equal(next.Annotations, n.node.Annotations) {
		return nil
	}
	return &next
}

// readLatest reads a Node and then its record, both linearizably, so that a deposed leader does not act on its old state.
func (c *controller) readLatest(ctx context.Context, name string) (nodeLease, settings, error) {
	node, err := c.kube.client.CoreV1().Nodes().Get(ctx, name, metav1.GetOptions{})
	if err == nil {
		err = c.cfg.Records.ReadIndex(ctx)
	}
	if err != nil {
		return nodeLease{}, settings{}, fmt.Errorf("read node %s: %w", name, err)
	}
	n := c.leaseOf(node)
	current, _, err := c.leases.settings()
	return n, current, errors.Join(err, n.err)
}

// updateNode brings the annotations and the taint of a Node in line with its record.
func (c *controller) updateNode(ctx context.Context, cached *corev1.Node) error {
	if current, _, err := c.leases.settings(); err != nil || desiredNode(c.leaseOf(cached), current.Enabled) == nil {
		return err
	}
	n, current, err := c.readLatest(ctx, cached.Name)
	if err != nil {
		return err
	}
	next := desiredNode(n, current.Enabled)
	if next == nil {
		return nil
	}
	if _, err := c.kube.client.CoreV1().Nodes().Update(ctx, next, metav1.UpdateOptions{}); err != nil {
		return fmt.Errorf("update the fencing taint and annotations of node %s: %w", next.Name, err)
	}
	if fencednode.Tainted(n.node) && !fencednode.Tainted(next) {
		c.cfg.Log.Info("a node is no longer fenced", "node", next.Name)
		c.nodeEvent(next.Name, corev1.EventTypeNormal, "NodeUnfenced", "The node is no longer fenced, and its out-of-service taint was removed")
	}
	return nil
}

// markNotReady sets the Ready condition of a fenced node to Unknown. The node lifecycle controller leaves that status as
// it is, and removes the node's remaining pods from their Services.
func (c *controller) markNotReady(ctx context.Context, name string) error {
	n, _, err := c.readLatest(ctx, name)
	if err != nil || n.Lease.State != fencing.Fenced {
		return err
	}
	for i := range n.node.Status.Conditions {
		ready := &n.node.Status.Conditions[i]
		// A node that has reported itself as not ready knows the reason better.
		if ready.Type != corev1.NodeReady || ready.Status == corev1.ConditionFalse || ready.Reason == fencednode.ReadyReason {
			continue
		}
		if ready.Status != corev1.ConditionUnknown {
			ready.Status, ready.LastTransitionTime = corev1.ConditionUnknown, metav1.Now()
		}
		ready.Reason, ready.Message = fencednode.ReadyReason, "The node's fencing lease has expired. See `controld why node "+name+"`."
		if _, err := c.kube.client.CoreV1().Nodes().UpdateStatus(ctx, n.node, metav1.UpdateOptions{}); err != nil {
			return fmt.Errorf("mark node %s as not ready: %w", name, err)
		}
	}
	return nil
}
