// Package alive is a node failure detector that notices a dead host within two seconds.
//
// The control plane needs 40 s and a quorum to mark a node NotReady. With this package each host finds out
// independently, so that it can stop sending connections to a host that lost power. The test is whether the host's
// kernel answers pings, so a host stays alive while its noded restarts.
//
// Each host monitors only its next few successors on a ring that all hosts compute alike; in a small cluster these are
// all hosts. When a monitored host stops or resumes answering, its monitors share the work of sending a hint to all
// hosts, and each of those pings that host itself. Hints therefore need no trust: a false one costs one ping. A hint is a
// ping with the address in its payload, so firewalls need no extra port. The pings, hints and dials of one round have
// fixed limits, whatever the size of the cluster or of the failure.
//
// A host that has stopped answering is called silent. A host that never answered is never marked silent, because a
// firewall may drop pings. If a firewall starts to drop them later, the host still accepts or refuses TCP connections
// to noded's port, and is likewise exempt until it answers pings again. A host that was silent long enough to have
// rebooted recovers only once its noded says that it has started (starting.go), or after a minute: until then its pods
// are not running, and the API does not show that yet.
//
// table.go and hints.go are the state machine, without clock or socket. socket.go sends the pings, state.go stores the
// dead nodes across restarts, and watch.go connects them.
package alive
