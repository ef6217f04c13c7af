// Package coordinator creates, verifies and deletes backup sets on the leader, and reports their state on every peer.
//
// The destination decides which sets exist. The records in the store summarize it for the status and the metrics, and
// each new leader rebuilds them. The leader runs one task at a time, so pruning never overlaps a backup.
//
// A volume that exists when a backup begins is not deleted until a set has it, or its hold has ended (holds.go).
package coordinator
