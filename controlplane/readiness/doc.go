// Package readiness tracks whether a peer's store has caught up with the cluster, and what the peer is waiting for
// before it can serve. It also moves the leadership from a starting peer to a ready one.
package readiness
