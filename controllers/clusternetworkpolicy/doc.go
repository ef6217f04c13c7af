// Package clusternetworkpolicy gives the API ClusterNetworkPolicies, and tells their authors what is not enforced as written.
// The nodes enforce them: see package netpolicy.
//
// It owns their CustomResourceDefinition, unless that is somebody else's, and one condition in their status.
//
// Invariants: a definition that an operator applied is never changed, nor one of a newer release. A policy without a flaw is
// never written to, but to take the condition away.
package clusternetworkpolicy
