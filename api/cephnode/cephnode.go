// Package cephnode selects the nodes that back up and restore volumes on Ceph.
package cephnode

import (
	"hash/crc32"
	"slices"

	corev1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/api/cephapi"
	"github.com/tripod-cluster/tripod/internal/kube/kubenode"
)

// NoClient says what to do if PickClient finds no node.
const NoClient = "no ready node has Ceph's client: start a node with the label " + cephapi.ClientLabel + ", or install ceph-common and ceph-fuse on one"

// HasClient reports whether a node serves the driver.
func HasClient(node *corev1.Node) bool { return node.Labels[cephapi.ClientLabel] == "true" }

// PickClient returns the name of a ready node that has the client, or "". It spreads different keys over those nodes,
// and takes a cordoned node only if there is no other.
func PickClient(nodes []*corev1.Node, key string) string {
	var names, cordoned []string
	for _, node := range nodes {
		switch {
		case !HasClient(node) || !kubenode.IsReady(node):
		case node.Spec.Unschedulable:
			cordoned = append(cordoned, node.Name)
		default:
			names = append(names, node.Name)
		}
	}
	if len(names) == 0 {
		names = cordoned
	}
	if len(names) == 0 {
		return ""
	}
	slices.Sort(names)
	return names[crc32.ChecksumIEEE([]byte(key))%uint32(len(names))]
}
