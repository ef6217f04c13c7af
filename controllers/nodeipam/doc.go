// Package nodeipam gives every node a block of each of the pods' networks: its podCIDRs.
// A node of a cluster that has gained a family gains a block.
//
// Reads and writes nodes. Publishes the networks for CNI add-ons in the ConfigMap kube-system/kubeadm-config.
//
// Invariants: no block is given to two nodes. The set of blocks in use is filled
// from a consistent read of the API server, not from the cache, before the first
// one is given, and a block stays reserved from before it is written until its
// node is gone. A node that was deleted and registers again gets its block of before
// while that is free. A block that a node has is never changed, whoever gave it.
package nodeipam
