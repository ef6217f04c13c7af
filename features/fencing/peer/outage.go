package peer

import (
	"context"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/api/fencing"
)

const (
	// outageGrace is how long a silent node may take to reconnect after an outage that also affected other hosts.
	outageGrace = time.Minute
	// promptReport is the silence by which the witnesses' reports reach the peers if nothing else has failed.
	promptReport = fencing.SuspectAfter + 3*fencing.RenewInterval
)

// remainingGrace returns how much longer a silent node may take to reconnect, whatever its lease time.
func (c *controller) remainingGrace(n nodeLease, current settings, p *proofProgress, answers witnessAnswers) (remaining time.Duration) {
	if observed := c.contacts.observedFor(n); c.followsOutage(n, observed, answers) {
		remaining = outageGrace - observed
	}
	// The return of a fenced node makes room under the limit, and suggests that this node is about to return too.
	if p.blockedBy == current.maxFenced() && !c.limitReached(n) {
		remaining = max(remaining, obstacleInterval+outageGrace-time.Since(p.blockedAt))
	}
	return remaining
}

// followsOutage reports whether this peer or the witnesses were out of reach during a part of the node's silence.
func (c *controller) followsOutage(n nodeLease, observed time.Duration, answers witnessAnswers) bool {
	if c.contacts.get(n.node.Name).reportedSilent.Before(n.renewalSeen) {
		// The witnesses were cut off or have restarted. After a planned power-off, the pause was the time to return.
		pause := c.lastPause.Load()
		return pause == nil || pause.Before(n.renewalSeen)
	}
	for _, status := range answers {
		if min(status.Silence, n.sinceSync())-observed > promptReport {
			return true
		}
	}
	return false
}

// reportGrace tells the operator why a node whose lease has expired is not fenced yet.
func (c *controller) reportGrace(ctx context.Context, n nodeLease, p *proofProgress) error {
	if !p.graceReported {
		p.graceReported = true
		c.cfg.Log.Info("waiting for a silent node to reconnect after an outage", "node", n.node.Name)
		c.nodeEvent(n.node.Name, corev1.EventTypeNormal, "FencingDelayed", "The node is silent after an outage that also affected other hosts, and has a minute to reconnect")
	}
	return c.clearObstacle(ctx, n)
}
