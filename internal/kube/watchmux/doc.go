// Package watchmux multiplexes the Kubernetes watches of a node onto its session with a peer.
//
// A watch begins as an ordinary request, whose WatchHeader offers an ID. When the watch has caught up and its connection
// has a session, the peer ends the response with a trailer that names the session. The rest of the response body follows on
// the session, in frames with the watch's ID. A frame holds whole events, and an empty frame ends the watch. The end of a
// session ends all of its watches.
//
// The node thus reads the same bytes as from an ordinary watch, and resumes it in the same way. A peer that ignores the
// header serves an ordinary watch.
//
// Mux is the peer's side, and Demux is the node's side. The session defines the format of a frame.
package watchmux

const (
	// WatchHeader carries the ID of a watch that may move to a session, in decimal.
	WatchHeader = "Tripod-Watch"
	// SessionTrailer carries the ID of the session to which a watch has moved, in decimal.
	SessionTrailer = "Tripod-Watch-Session"

	// slotCount limits the watches of a session. A watch's slot is its ID modulo slotCount, and a watch replaces the previous
	// one in its slot. A node therefore needs no message to cancel a watch.
	slotCount = 16
)
