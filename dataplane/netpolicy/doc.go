// Package netpolicy is the model of NetworkPolicy and ClusterNetworkPolicy enforcement on a node.
//
// A State holds everything that a node needs: its pods, the policies that select them, and the address sets that their
// rules refer to. It uses no Kubernetes types. dataplane/netpolicy/kube computes it from API objects, dataplane/netpolicy/feed streams it
// to the nodes, and dataplane/netpolicy/rules compiles it to nftables rules. dataplane/netpolicy/guard maintains those rules and delays
// each pod's start until they are in place.
//
// State.Decide is the reference implementation. The nftables rules are tested against it, and `noded why connection`
// prints its result.
package netpolicy
