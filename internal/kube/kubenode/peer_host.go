package kubenode

import (
	"slices"

	corev1 "k8s.io/api/core/v1"
)

// HasPeer reports whether a node runs on the host of the peer with the given Raft ID, name and address.
func HasPeer(node *corev1.Node, id, name, address string) bool {
	return name == node.Name || id != "" && node.Labels[PeerLabel] == id ||
		slices.ContainsFunc(node.Status.Addresses, func(a corev1.NodeAddress) bool { return a.Address == address })
}
