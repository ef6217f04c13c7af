package node

import (
	"cmp"
	"context"
	"strings"

	v1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// beforeAnnotation tells the control plane which block of the pods' network the
// node had; controllers/nodeipam reads it.
const beforeAnnotation = "tripod.dev/pod-cidr-before"

// Deleted is told when somebody deleted the Node: it is registered again at once,
// since its pods run on.
func (m *Manager) Deleted() {
	m.mu.Lock()
	m.untold = true
	m.mu.Unlock()
	m.Kick()
}

// recreate registers a Node that was deleted while noded runs as it was: an
// operator who means it stops noded first. It returns nothing where there was no
// Node, or where the API does not take all of it from the node itself.
func (m *Manager) recreate(ctx context.Context, want *v1.Node) (*v1.Node, error) {
	m.mu.Lock()
	was := m.node
	m.mu.Unlock()
	if was == nil {
		return nil, nil
	}
	// A watch may have told of the node before it was registered by this process.
	if _, err := m.cfg.Client.CoreV1().Nodes().Get(ctx, m.cfg.Name, metav1.GetOptions{}); !apierrors.IsNotFound(err) {
		return nil, err
	}
	got, err := m.cfg.Client.CoreV1().Nodes().Create(ctx, again(want, was), metav1.CreateOptions{})
	if apierrors.IsForbidden(err) || apierrors.IsInvalid(err) {
		m.cfg.Log.Warn("the node was deleted, and is registered without the labels and taints that it had", "node", m.cfg.Name, "err", err)
		return nil, nil
	}
	if err == nil {
		m.cfg.Log.Warn("the node was deleted while noded runs: registered again as it was; to remove it, run `noded reset` on it first", "node", m.cfg.Name)
	}
	return got, err
}

// again is want with what was had: cordon, taints, labels, and the block of its
// pods' addresses as a wish.
func again(want, was *v1.Node) *v1.Node {
	n := want.DeepCopy()
	for k, v := range was.Labels {
		if _, own := n.Labels[k]; !own && MayLabel(k) {
			n.Labels[k] = v
		}
	}
	n.Spec.Unschedulable = was.Spec.Unschedulable
	n.Spec.Taints = nil
	for _, t := range was.Spec.Taints {
		// Those of Kubernetes itself follow from the node's state.
		if !strings.HasPrefix(t.Key, "node.kubernetes.io/") {
			n.Spec.Taints = append(n.Spec.Taints, t)
		}
	}
	if was.Spec.PodCIDR != "" {
		metav1.SetMetaDataAnnotation(&n.ObjectMeta, beforeAnnotation, cmp.Or(strings.Join(was.Spec.PodCIDRs, ","), was.Spec.PodCIDR))
	}
	return n
}
