package peer

import (
	"slices"
	"time"

	"github.com/tripod-cluster/tripod/api/fencing"
)

const (
	firstWitnessBackoff = 10 * time.Second
	maxWitnessBackoff   = 5 * time.Minute
	maxAvoidedWitnesses = 32
)

// avoidedWitness is a witness that did not answer one holder. The holder cannot tell when a former witness works again,
// so it gets the witness back after a backoff. The report of one holder never affects the witnesses of another.
type avoidedWitness struct {
	Node string `json:"node"`
	// Lease is the witness's own lease at that time. A new one shows that the witness was down, and ends the backoff.
	Lease string `json:"lease,omitempty"`
	// Since is wall-clock time, because any peer may read it. A wrong clock only changes when the witness is tried again.
	Since   time.Time     `json:"since"`
	Backoff time.Duration `json:"backoffNanoseconds"`
}

func isAvoided(avoided []avoidedWitness, node, lease string, now time.Time) bool {
	return slices.ContainsFunc(avoided, func(a avoidedWitness) bool {
		return a.Node == node && a.Lease == lease && now.Sub(a.Since).Abs() < a.Backoff
	})
}

// updateAvoided returns the record's avoided witnesses after the holder has reported some as unresponsive.
func updateAvoided(r record, unresponsive []string, pool *witnessPool, now time.Time) []avoidedWitness {
	avoided := slices.DeleteFunc(slices.Clone(r.Avoided), func(a avoidedWitness) bool {
		return now.Sub(a.Since).Abs() > a.Backoff+2*fencing.SyncInterval
	})
	for _, w := range r.Lease.Witnesses {
		if !slices.Contains(unresponsive, w.Node) {
			continue
		}
		lease := pool.leaseOf(w.Node)
		if isAvoided(avoided, w.Node, lease, now) {
			continue
		}
		backoff := firstWitnessBackoff
		if i := slices.IndexFunc(avoided, func(a avoidedWitness) bool { return a.Node == w.Node }); i >= 0 {
			if avoided[i].Lease == lease {
				backoff = min(3*avoided[i].Backoff, maxWitnessBackoff)
			}
			avoided = slices.Delete(avoided, i, i+1)
		}
		avoided = append(avoided, avoidedWitness{Node: w.Node, Lease: lease, Since: now.UTC(), Backoff: backoff})
	}
	return avoided[max(0, len(avoided)-maxAvoidedWitnesses):]
}
