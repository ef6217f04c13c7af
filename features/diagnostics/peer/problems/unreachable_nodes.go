package problems

import (
	"context"
	"slices"

	corev1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/api/peer"
)

// MarkUnreachableNodes sets Unreachable on the Ready nodes that no peer can connect to.
func (r *Reporter) MarkUnreachableNodes(ctx context.Context, peers []peer.PeerStatus, nodes []peer.NodeStatus) {
	unreachable := r.Nodes.Unreachable(ctx, r.PeerClient, r.otherPeerURLs(peers))
	for i, node := range nodes {
		if node.Ready == string(corev1.ConditionTrue) {
			nodes[i].Unreachable = unreachable[node.Name]
		}
	}
}

// otherPeerURLs returns the API URLs of the other peers, except those that known lists as unreachable.
func (r *Reporter) otherPeerURLs(known []peer.PeerStatus) []string {
	var urls []string
	for _, m := range r.Raft.Members() {
		if m.ID != r.Raft.ID() && !slices.ContainsFunc(known, func(s peer.PeerStatus) bool { return s.Name == m.Name && !s.Reachable }) {
			urls = append(urls, m.APIURLs...)
		}
	}
	return urls
}
