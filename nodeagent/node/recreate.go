package node

import (
	"cmp"
	"context"
	"strings"

	v1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// previousPodCIDRAnnotation holds the pod CIDRs that the Node had before it was deleted. controllers/nodeipam reads it.
const previousPodCIDRAnnotation = "tripod.dev/pod-cidr-before"

// Deleted handles the deletion of the Node object. The node registers again immediately, because its pods are still
// running.
func (m *Manager) Deleted() {
	m.mu.Lock()
	m.untold = true
	m.mu.Unlock()
	m.Kick()
}

// recreateDeletedNode restores a Node that was deleted while noded was running. To remove a node, an operator stops noded first.
// It returns nil if there is no deleted Node, or if the API does not let the node restore all of its settings.
func (m *Manager) recreateDeletedNode(ctx context.Context, want *v1.Node) (*v1.Node, error) {
	m.mu.Lock()
	prev := m.node
	m.mu.Unlock()
	if prev == nil {
		return nil, nil
	}
	// The watch may have delivered the Node before this process registered it.
	if _, err := m.cfg.Client.CoreV1().Nodes().Get(ctx, m.cfg.Name, metav1.GetOptions{}); !apierrors.IsNotFound(err) {
		return nil, err
	}
	got, err := m.cfg.Client.CoreV1().Nodes().Create(ctx, restoredNode(want, prev), metav1.CreateOptions{})
	if apierrors.IsForbidden(err) || apierrors.IsInvalid(err) {
		m.cfg.Log.Warn("the Node was deleted; registering it again without its previous labels and taints", "node", m.cfg.Name, "err", err)
		return nil, nil
	}
	if err == nil {
		m.cfg.Log.Warn("the Node was deleted while noded was running, and has been restored; to remove it, run `noded reset` on the host first", "node", m.cfg.Name)
	}
	return got, err
}

// restoredNode returns want with the cordon, taints and labels of prev, and an annotation that requests the same pod
// CIDRs.
func restoredNode(want, prev *v1.Node) *v1.Node {
	n := want.DeepCopy()
	for k, v := range prev.Labels {
		if _, own := n.Labels[k]; !own && MayLabel(k) {
			n.Labels[k] = v
		}
	}
	n.Spec.Unschedulable = prev.Spec.Unschedulable
	n.Spec.Taints = nil
	for _, t := range prev.Spec.Taints {
		// Kubernetes derives its own taints from the node's state.
		if !strings.HasPrefix(t.Key, "node.kubernetes.io/") {
			n.Spec.Taints = append(n.Spec.Taints, t)
		}
	}
	if prev.Spec.PodCIDR != "" {
		metav1.SetMetaDataAnnotation(&n.ObjectMeta, previousPodCIDRAnnotation, cmp.Or(strings.Join(prev.Spec.PodCIDRs, ","), prev.Spec.PodCIDR))
	}
	return n
}
