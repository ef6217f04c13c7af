// Package sources turns what a peer sees into timeline entries and samples. It reads the peer's caches, audit events
// and Raft state, and makes no API requests.
//
// Entries do not quote the errors of workloads or other programs. An entry can outlive a Secret, whose value redaction
// would then no longer recognize.
package sources
