package nodelifecycle

import "time"

const (
	// lateRenewalGap is the least time between two renewals that counts as late. Nodes renew at least every 20 s.
	lateRenewalGap = 27 * time.Second
	// overloadRenewals late renewals within lateRenewalGap show that the control plane is delaying heartbeats. They come
	// from as many different nodes. Failed nodes send no renewals, so the loss of a rack does not look like this.
	overloadRenewals = 20
	// overloadExtension is added to the grace period meanwhile. Marking the pods of healthy nodes would take them out
	// of their Services, and the resulting writes would delay further heartbeats.
	overloadExtension = 80 * time.Second
	overloadRecheck   = 5 * time.Second
)

// lateRenewals holds the times of the most recent late Lease renewals, oldest first.
type lateRenewals [overloadRenewals]time.Time

// record notes a renewal. After a very long gap the node was down rather than delayed.
func (l *lateRenewals) record(previous, now time.Time) {
	if gap := now.Sub(previous); gap >= lateRenewalGap && gap < lateRenewalGap+overloadExtension {
		copy(l[:], l[1:])
		l[len(l)-1] = now
	}
}

// overloaded reports whether the heartbeats of many nodes are arriving late.
func (p *pulse) overloaded() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.clock.Since(p.late[0]) < lateRenewalGap
}
