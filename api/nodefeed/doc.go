// Package nodefeed is the stream from a peer to each node. It carries all Nodes, the cluster's settings and the peer's
// readiness.
//
// A node receives a projection of each Node (Project), and receives it again only when the projection changes. Routine
// status updates therefore cost the other nodes nothing. A peer collects changes into batches, encodes each batch once,
// and writes the same bytes to all of its nodes.
//
// Nodes are divided into buckets by name, and each bucket has a digest of its content. A node that connects sends its
// digests and receives the buckets that differ. This needs no history, so it works on any peer and after a restore. The
// node also sends the store revision of its last batch. A peer answers only if it has reached that revision, or if a
// quorum confirms that the peer is current, as it may be at a lower revision after a restore.
//
// A node receives Settings only from a linearizable read that began after it connected. A stale or partitioned peer
// therefore sends none, and a restored cluster is followed without comparing revisions.
//
// A stream whose request has a body is a session, in which the node also sends frames. WriteClient sends Lease renewals and
// Events that way, and falls back to ordinary requests.
//
// Server is the peer's side. NewInformer is the node's side, and uses an ordinary watch if the peer denies the feed.
// wire.go describes the format.
package nodefeed
