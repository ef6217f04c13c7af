// Package timeline keeps a bounded history of what happened in a cluster, for `controld report`.
//
// Each peer records what it sees in files outside Raft. Recording therefore needs no quorum, and a restore does not roll
// the history back. Merge combines the peers' entries.
//
// Each kind of entry has its own files and rate limit, so a flood of one kind cannot displace another. Within the kinds
// that workloads cause, the same holds for namespaces and workloads. Files rotate by size and never by age, so a wrong
// clock deletes nothing. docs/troubleshoot/report.md describes the format and the limits.
package timeline
