package daemon

import (
	"time"

	"github.com/tripod-cluster/tripod/nodeagent/feature"
	"github.com/tripod-cluster/tripod/nodeagent/peers"
)

const (
	// peerCheckPeriod is how often the node checks that its peer is ready, unless peerCheckPolicy allows a longer pause.
	peerCheckPeriod = 15 * time.Second
	// writeOverdueAfter is the longest interval between Lease renewals, plus five seconds for the response.
	writeOverdueAfter = 25 * time.Second
)

// peerCheckPolicy decides when the node requests its peer's /readyz.
type peerCheckPolicy struct {
	node        *feature.Node
	writes      *apiWriteTracker
	readyWithin func(time.Duration) bool // from the node feed
	jitter      float64                  // between 0 and 1
}

// maySkip omits the check while the peer reports that it is ready. Otherwise, the nodes of a large cluster spread their
// checks over ScaledInterval, so that an election does not make all of them look for another peer. If the node's writes
// hang, it stops skipping within 30 s of the last one, before the control plane marks the node unreachable.
func (p peerCheckPolicy) maySkip(skipped int) bool {
	if last := p.writes.lastWrite.Load(); last == nil || time.Since(*last) >= writeOverdueAfter {
		return false
	}
	extra := p.node.ScaledInterval() - peerCheckPeriod
	if time.Duration(skipped)*peers.SkippedCheckDelay < extra {
		return true
	}
	// The feed reports on only one peer.
	return len(p.node.Peers.InUse()) <= 1 && p.readyWithin(time.Duration(p.jitter*float64(extra)))
}
