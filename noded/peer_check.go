package noded

import "time"

// peerCheckPeriod is how often the node checks that its peer is ready, unless maySkipPeerCheck allows a longer pause.
const peerCheckPeriod = 15 * time.Second

// maySkipPeerCheck lets a node of a large cluster check its peer only once per pollInterval while its writes succeed. If they
// hang, it still checks within two periods of the last one, before the control plane marks the node unreachable.
func (d *daemon) maySkipPeerCheck(skipped int) bool {
	last := d.apiWrites.lastWrite.Load()
	return last != nil && time.Since(*last) < peerCheckPeriod && skipped+1 < int(d.pollInterval()/peerCheckPeriod)
}
