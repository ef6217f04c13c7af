package peer

import (
	"context"
	"fmt"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/api/fencing"
	"github.com/tripod-cluster/tripod/api/machine"
	"github.com/tripod-cluster/tripod/features/fencing/fencingapi"
	"github.com/tripod-cluster/tripod/internal/records"
)

const (
	// revocationTime is just enough to store a revocation before the lease has provably expired. A node that returns
	// earlier keeps its pods.
	revocationTime = 500 * time.Millisecond
	// checkInterval is the time between two checks of a silent node. It must be shorter than maxContactGap.
	checkInterval  = 2 * time.Second
	witnessTimeout = 2 * time.Second
	retryInterval  = 500 * time.Millisecond
	// obstacleInterval is the time between two checks of a node that cannot be fenced.
	obstacleInterval = 3 * time.Second
	// unprovenAfter is how long too few witnesses must answer before that is reported.
	unprovenAfter = 5 * time.Second
)

// proofProgress holds the timers of a proof. It holds no answers of witnesses, which are requested again for each decision.
type proofProgress struct {
	// unansweredSince is set while too few witnesses answer.
	unansweredSince time.Time
	// blockedBy is the limit that last prevented the revocation, at the time blockedAt.
	blockedBy     string
	blockedAt     time.Time
	graceReported bool
	// Only a read that began after the revocation is a proof, so the two never share a result.
	powerBeforeRevocation, powerAfterRevocation powerCheck
}

// checkSuspect decides whether to revoke an active lease.
func (c *controller) checkSuspect(ctx context.Context, n nodeLease, current settings, p *proofProgress) error {
	if n.sinceSync() < fencing.SuspectAfter {
		return c.closeIncident(ctx, n)
	}
	answers, failures := c.askWitnesses(c.background, n, fencing.StatusRoute, func(a witnessAnswers) bool {
		return n.Lease.Silence(n.sinceSync(), a) >= fencing.SuspectAfter
	})
	silence := n.Lease.Silence(n.sinceSync(), answers)
	switch {
	case silence >= fencing.SuspectAfter:
	case answers.anyRenewalWithin(fencing.SuspectAfter):
		return c.closeIncident(ctx, n)
	default:
		return c.checkWithoutQuorum(ctx, n, p, answers, failures)
	}
	p.unansweredSince = time.Time{}
	// A node whose requests arrive is not silent, even if the peers fail to store its renewals.
	silence = min(silence, time.Since(c.contacts.get(n.node.Name).requested))
	// A node that has not applied a longer setting freezes its pods early, but does not lose them early.
	if wait := fencing.ExpiredAfter(max(current.leaseTime(), n.Lease.LeaseTime())) - revocationTime - silence; wait > 0 {
		c.queue.AddAfter(n.node.Name, min(wait, checkInterval))
		return nil
	}
	if wait := c.remainingGrace(n, current, p, answers); wait > 0 {
		c.queue.AddAfter(n.node.Name, min(wait, checkInterval))
		return c.reportGrace(ctx, n, p)
	}
	return c.revoke(ctx, n, p)
}

// checkWithoutQuorum handles an active lease of which too few witnesses answer. The node may well be renewing its lease at
// the others, so the lease is revoked only if the node has missed its periodic request and the BMC reports that it is off.
func (c *controller) checkWithoutQuorum(ctx context.Context, n nodeLease, p *proofProgress, answers witnessAnswers, failures error) error {
	if n.overdue() && !c.offSince(n, answers, &p.powerBeforeRevocation).IsZero() {
		p.powerBeforeRevocation.off = time.Time{} // If the limit blocks the revocation, the next attempt needs a new read.
		return c.revoke(ctx, n, p)
	}
	if len(answers) == 0 && !n.overdue() || n.Obstacle == fencingapi.FencingBlocked && c.limitReached(n) {
		c.queue.AddAfter(n.node.Name, obstacleInterval)
		return nil
	}
	return c.retryUnproven(ctx, n, p, failures)
}

func (c *controller) retryUnproven(ctx context.Context, n nodeLease, p *proofProgress, failures error) error {
	if p.unansweredSince.IsZero() {
		p.unansweredSince = time.Now()
	}
	if time.Since(p.unansweredSince) < unprovenAfter {
		c.queue.AddAfter(n.node.Name, retryInterval)
		return nil
	}
	return c.reportObstacle(ctx, n, fencingapi.FencingUnproven, failures)
}

func (c *controller) closeIncident(ctx context.Context, n nodeLease) error {
	c.incidents.Delete(n.node.Name)
	return c.clearObstacle(ctx, n)
}

func (c *controller) clearObstacle(ctx context.Context, n nodeLease) error {
	if n.Obstacle == "" {
		return nil
	}
	n.Obstacle = ""
	return c.write(ctx, n)
}

func (c *controller) reportObstacle(ctx context.Context, n nodeLease, obstacle fencingapi.FencingState, cause error) error {
	c.queue.AddAfter(n.node.Name, obstacleInterval)
	if n.Obstacle == obstacle {
		return nil
	}
	n.Obstacle = obstacle
	if err := c.write(ctx, n); err != nil {
		return err
	}
	c.cfg.Log.Warn("cannot fence a silent node", "node", n.node.Name, "state", obstacle, "error", cause)
	c.nodeEvent(n.node.Name, corev1.EventTypeWarning, "Fencing"+string(obstacle), "The node is not fenced: "+obstacleReason(n))
	return nil
}

func (m *Manager) limitReached(n nodeLease) bool {
	current, _, _ := m.leases.settings() // The caller has checked the error.
	fenced, limit := fencedAndLimit(current, m.allNodes())
	return fenced >= limit && !machine.OffOnPurpose(n.node)
}

// storeRevocation revokes a lease. The transaction also rewrites the settings and is conditional on them, so it fails
// after any other revocation, even by another peer, and after fencing was disabled.
func (m *Manager) storeRevocation(ctx context.Context, n nodeLease, current settings, version records.Version) error {
	n.Lease.Revoke()
	n.Obstacle = ""
	return m.cfg.Records.Write(ctx, map[string]any{n.version.Key: n.record, settingsKey: current}, n.version, version)
}

// revoke revokes the lease of a silent node if the limit allows it.
func (c *controller) revoke(ctx context.Context, n nodeLease, p *proofProgress) error {
	c.revoking.Lock()
	defer c.revoking.Unlock()
	current, version, err := c.leases.settings()
	if err != nil || !current.allowsRevoking(n.record) {
		return records.ErrChanged
	}
	if c.limitReached(n) {
		p.blockedBy, p.blockedAt = current.maxFenced(), time.Now()
		return c.reportObstacle(ctx, n, fencingapi.FencingBlocked, fmt.Errorf("the limit of %s is reached", current.maxFenced()))
	}
	if err := c.storeRevocation(ctx, n, current, version); err != nil {
		return err
	}
	c.cfg.Log.Warn("revoked the fencing lease of a silent node", "node", n.node.Name)
	return nil
}

// completeProof moves a revoked lease to the state Fenced as soon as it has provably expired.
func (c *controller) completeProof(ctx context.Context, n nodeLease, p *proofProgress) error {
	expiredAfter := fencing.ExpiredAfter(n.Lease.LeaseTime())
	answers, failures := c.askWitnesses(c.background, n, fencing.RevokeRoute, func(a witnessAnswers) bool { return n.Lease.FinalSilence(expiredAfter, a) > 0 })
	silence := n.Lease.FinalSilence(n.sinceSync(), answers)
	if silence >= expiredAfter {
		return c.markFenced(ctx, n, proofWitnesses, "its witnesses have not renewed its lease for "+silence.Round(100*time.Millisecond).String())
	}
	if silence > 0 {
		c.queue.AddAfter(n.node.Name, min(expiredAfter-silence, checkInterval))
		p.unansweredSince = time.Time{}
		return c.clearObstacle(ctx, n)
	}
	off := c.offSince(n, answers, &p.powerAfterRevocation)
	if off.IsZero() {
		return c.retryUnproven(ctx, n, p, failures)
	}
	if wait := fencing.Margin - time.Since(off); wait > 0 { // Writes may still be on their way to the storage.
		c.queue.AddAfter(n.node.Name, wait)
		return nil
	}
	return c.markFenced(ctx, n, proofBMC, "its BMC reports that the host is off")
}

func (c *controller) markFenced(ctx context.Context, n nodeLease, proof, evidence string) error {
	n.Lease.State, n.Obstacle, n.Proof, n.FencedAt = fencing.Fenced, "", proof, time.Now().UTC()
	n.record = planEvacuation(n.record, c.kube.workloadsOn(n.node.Name), nil)
	if err := c.write(ctx, n); err != nil {
		return err
	}
	c.metrics.fenced.WithLabelValues(proof).Inc()
	c.cfg.Log.Warn("fenced a node", "node", n.node.Name, "evidence", evidence, "pods", len(n.Pods))
	c.nodeEvent(n.node.Name, corev1.EventTypeWarning, "NodeFenced", fmt.Sprintf("The node is fenced, because %s. Pods to replace: %d", evidence, len(n.Pods)))
	return nil
}
