// Package kube makes of Kubernetes' objects what netpolicy.State says of a node's pods.
//
// An Index hears of every Namespace, Node, Pod, NetworkPolicy and ClusterNetworkPolicy and answers for each node. It keeps
// the addresses that a rule's selectors find, so that a pod that changes costs a look at the selectors, and wakes the nodes
// alone that have a pod which it concerns. While the cluster has no policy it keeps no pod. A Follower fills it from the API.
//
// Pods on their host's network are no peers and are not isolated: their traffic is their node's.
package kube
