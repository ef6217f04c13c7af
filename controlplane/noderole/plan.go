package noderole

import (
	corev1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/internal/kube/kubenode"
)

const (
	roleLabel = "node-role.kubernetes.io/control-plane"
	// managedLabel marks a roleLabel that this package has set.
	managedLabel = corev1.LabelNamespaceNodeRestriction + "/tripod-managed-role"
	// optOutAnnotation, with the value "false", keeps the role off a Node.
	optOutAnnotation = "tripod.dev/control-plane-role"
)

// labelChanges returns the labels to change on a Node, as in a merge patch: nil removes a label. nodeByPeer has an entry
// for the ID of every peer. It holds the name of the node that answered on the peer's host, or "" if none is known.
func labelChanges(node *corev1.Node, nodeByPeer map[string]string) map[string]any {
	role, hasRole := node.Labels[roleLabel]
	_, managed := node.Labels[managedLabel]
	peerID := peerOf(node, nodeByPeer)
	wanted := peerID != "" && node.Annotations[optOutAnnotation] != "false"
	changes := map[string]any{}
	if peerID != node.Labels[kubenode.PeerLabel] {
		changes[kubenode.PeerLabel] = peerID
		if peerID == "" {
			changes[kubenode.PeerLabel] = nil
		}
	}
	switch {
	case managed && role != "": // An operator has overwritten the label, and now owns it.
		changes[managedLabel] = nil
	case wanted && !hasRole:
		changes[roleLabel], changes[managedLabel] = "", ""
	case !wanted && managed:
		changes[roleLabel], changes[managedLabel] = nil, nil
	}
	return changes
}

// peerOf returns the ID of the peer on whose host a node runs, or "".
func peerOf(node *corev1.Node, nodeByPeer map[string]string) string {
	recorded := node.Labels[kubenode.PeerLabel]
	if name, isMember := nodeByPeer[recorded]; isMember && (name == "" || name == node.Name) {
		return recorded
	}
	for id, name := range nodeByPeer {
		if name == node.Name {
			return id
		}
	}
	return ""
}
