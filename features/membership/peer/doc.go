// Package peer adds peers to the Raft cluster, removes them, and issues join tokens.
package peer
