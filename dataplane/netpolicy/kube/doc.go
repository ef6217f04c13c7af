// Package kube computes each node's netpolicy.State from Kubernetes objects.
//
// An Index receives every Namespace, Node, Pod, NetworkPolicy and ClusterNetworkPolicy. It caches the addresses that
// each rule's selectors match, so a pod change costs one pass over the selectors and wakes only the affected nodes. It
// stores no pods while the cluster has no policy. A Follower fills an Index from the API.
//
// hostNetwork pods are neither selected as peers nor isolated: their traffic counts as their node's.
package kube
