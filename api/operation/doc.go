// Package operation holds the rules that all cluster operations share: which of them conflict (Table), and whether a peer
// may stop (MayStop). It does no I/O, so that both daemons and the command line can use it. Package
// controlplane/operations enforces the rules across the peers.
package operation
