package announce

import "net/netip"

// Wire is the former name of Conn.
//
// Deprecated: Use [Conn].
type Wire = Conn

// Word is the former name of Advertisement.
//
// Deprecated: Use [Advertisement].
type Word = Advertisement

// Ask is the former name of Probe.
//
// Deprecated: Use [Conn.Probe].
func (w *Conn) Ask(addr netip.Addr) error { return w.Probe(addr) }

// Tell is the former name of Announce.
//
// Deprecated: Use [Conn.Announce].
func (w *Conn) Tell(addr netip.Addr) error { return w.Announce(addr) }
