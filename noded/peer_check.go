package noded

import (
	"time"

	"github.com/tripod-cluster/tripod/nodeagent/peers"
)

const (
	// peerCheckPeriod is how often the node checks that its peer is ready, unless maySkipPeerCheck allows a longer pause.
	peerCheckPeriod = 15 * time.Second
	// writeOverdueAfter is the longest interval between Lease renewals, plus five seconds for the response.
	writeOverdueAfter = 25 * time.Second
)

// maySkipPeerCheck lets a node of a large cluster check its peer only once per pollInterval while its writes succeed. If they
// hang, it stops skipping within 30 s of the last one, before the control plane marks the node unreachable.
func (d *daemon) maySkipPeerCheck(skipped int) bool {
	last := d.apiWrites.lastWrite.Load()
	sinceCheck := peerCheckPeriod + time.Duration(skipped)*peers.SkippedCheckDelay
	return last != nil && time.Since(*last) < writeOverdueAfter && sinceCheck < d.pollInterval()
}
