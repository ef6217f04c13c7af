// Package netpolicy says which connections of a node's pods are allowed.
//
// A State is all that a node must know: its own pods with the policies that are about them, those policies, and the sets of
// addresses that their rules refer to. It has no Kubernetes types; package netpolicy/kube makes it from the API's objects,
// netpolicy/feed brings it to the nodes, netpolicy/rules turns it into rules of the kernel, and netpolicy/guard keeps
// these and holds pods back until theirs are there.
//
// Decide is the meaning of a State, in plain code: the kernel's rules are tested against it, and `noded why connection`
// prints what it says.
package netpolicy
