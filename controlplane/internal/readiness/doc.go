// Package readiness tracks whether a peer's store has caught up with the cluster, and what the peer is waiting for
// before it can serve.
package readiness
