// Package cis evaluates the CIS Kubernetes Benchmark against a live cluster, for `controld audit cis`.
//
// An audit first collects observations. Each peer inspects itself, because some of its ports may not be reachable from
// other hosts. The peer that runs the audit gathers those results, inspects the nodes and lists API objects. Each
// control is then a pure function of the observations.
//
// The package stores nothing and does not know the cluster's security profile. Whatever could not be observed never
// passes.
package cis
