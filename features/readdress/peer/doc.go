// Package peer changes the addresses of peers, nodes, the virtual IP and load balancers.
//
// One run of `controld readdress` creates a move. Moves are kept in a file on each peer, not in the store, because they
// are needed before there is a quorum and must survive a restore.
//
//  1. [Service] validates the request and adds the move to the history in [State].
//  2. [PeerUpdater] sends the history to the other peers over the Raft port. Raft then dials both the old and the new
//     address of each peer.
//  3. When a host has its new address, its PeerUpdater changes the peer's identity and restarts controld. Before the
//     start, [UpdateFiles] runs as root and edits /etc/controld. The peer issues new certificates, and announces its
//     address as an ordinary membership change. If the move changes no peer's address, the peers restart in turn.
//  4. Once a majority has applied the move, the leader's [ClusterUpdater] sends the addresses to the nodes and edits the
//     API objects. Its progress is in the store, so a restore of an older snapshot makes it repeat the work.
//
// A cancellation is a move in the opposite direction. A peer that has not moved applies both at once, which changes nothing.
//
// The history affects only where peers dial. It never changes the Raft log or the set of voters, so peers that disagree
// about it cannot lose data. Every step is idempotent.
package peer
