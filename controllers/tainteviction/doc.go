// Package tainteviction deletes pods from nodes with NoExecute taints that they
// do not tolerate, at once or when the time that they tolerate them is over.
//
// Reads pods and nodes; deletes pods, after noting why in their condition
// DisruptionTarget. Its key is the pod's.
//
// For each taint the pod's first matching toleration counts.
//
// The time a pod has is counted from when this instance first saw it on a node with
// the taint, as upstream does it: what the taint says of its beginning was written by
// another clock, perhaps before the whole site was off. So a change of the leader
// gives every pod its time anew. Not ready and unreachable are one state in this: the
// time goes on when one follows the other. A taint that follows from a node's state evicts
// nobody before nodelifecycle has had the time to judge the node anew.
package tainteviction
