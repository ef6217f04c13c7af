// Package hostclient lists a cluster's peers and nodes and sends requests to them. It needs no quorum.
//
// A [Directory] lists the hosts from this peer's own state. A [Client] reaches a node's kubelet API or witness, or a
// peer's API port. It needs only the PKI directory, so a command that runs as root can also use it while controld is
// stopped. [FanOut] calls many hosts at once.
//
// A peer opens its API port only after it has seen a quorum since it started. Until then it can call other hosts, but
// cannot be called.
package hostclient
