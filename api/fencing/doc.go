// Package fencing is the lease protocol that proves that a node's pods have stopped.
//
// It holds the messages and the rules of the three parties: a node's [Holder], the [Witness] on other nodes, and the
// control plane ([Sync] and [Lease.Silence]). It has no clock, I/O or locks. A point in time is a time.Duration on the
// caller's own monotonic clock, and is never compared with one from another host.
//
// docs/decisions/0034-fencing-by-lease.md has the safety argument.
package fencing
