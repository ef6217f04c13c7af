// Package clusternetworkpolicy installs the ClusterNetworkPolicy CRD and reports the parts of a policy that are not
// enforced as written. The nodes enforce the policies: see package netpolicy.
//
// The controller owns one status condition of each policy, and the CRD unless someone else installed it.
//
// Invariants: a CRD that an operator or a newer release installed is never changed. A fully enforced policy is never
// written, except to remove the condition.
package clusternetworkpolicy
