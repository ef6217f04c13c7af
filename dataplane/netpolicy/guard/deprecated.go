package guard

// Deaf is the former name of Disconnected.
//
// Deprecated: Use [Guard.Disconnected].
func (g *Guard) Deaf(err error, peerTooOld bool) { g.Disconnected(err, peerTooOld) }
