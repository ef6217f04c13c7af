// Package sources turns what a peer sees into timeline entries and samples. It reads the peer's caches, store,
// audit events and Raft state, and asks the API only for Events that are stored encrypted.
//
// Entries do not quote the errors of workloads or other programs. An entry can outlive a Secret, whose value redaction
// would then no longer recognize.
package sources
