package fencing

import (
	"errors"
	"slices"
	"time"
)

// State is the stage of a lease. It only moves forward.
type State string

const (
	// Active leases can be renewed.
	Active State = "Active"
	// Revoked leases cannot be renewed through Raft, but the holder's pods may still run.
	Revoked State = "Revoked"
	// RevokedExtended replaces Revoked for a lease with ArmedFor. Stored leases and peers of 0.2.0 use both states.
	RevokedExtended State = "RevokedExtended"
	// Fenced leases have provably expired.
	Fenced State = "Fenced"
)

// Lease is a node's record in the store. Every write must be conditional on the version that was read. A record that
// was written before a restore, or for a Node with another UID, counts as absent.
type Lease struct {
	ID    string `json:"id"`
	State State  `json:"state"`
	// Holder identifies one boot of the node.
	Holder string `json:"holder"`
	// Sequence is that of the holder's last request. A change of ID or Sequence is a renewal.
	Sequence uint64 `json:"sequence"`
	// Armed means that the node stops its pods at most Duration after its last renewal.
	Armed bool `json:"armed,omitempty"`
	// ArmedFor makes the same promise for a longer lease time. Armed is then false, so that a peer that does not know
	// this field never fences the node.
	ArmedFor       time.Duration `json:"armedForNanoseconds,omitempty"`
	Witnesses      []WitnessRef  `json:"witnesses,omitempty"`
	WitnessVersion uint64        `json:"witnessVersion"`
	// PreviousWitnesses may still be in use, until the holder confirms WitnessVersion.
	PreviousWitnesses []WitnessRef `json:"previousWitnesses,omitempty"`
	// Exempt holds the UIDs of the pods that keep running without a lease.
	Exempt []string `json:"exempt,omitempty"`
	// Deleting holds the UIDs of the pods that the leader may delete. The leader sets it only in the state Fenced, and
	// clears it when they are deleted. The node gets no new lease before that.
	Deleting []string   `json:"deleting,omitempty"`
	Report   NodeReport `json:"report"`
}

// ErrStaleRequest means that a later request of the same holder was already applied.
var ErrStaleRequest = errors.New("a later request for this fencing lease was already applied")

// Sync applies a holder's request to the current record, which is the zero Lease if there is none and must come from a
// linearizable read. witnesses are those that the lease should have, and newID is a random ID for a new lease.
// If write is true, the caller must commit the result before it answers.
func Sync(current Lease, req SyncRequest, witnesses []WitnessRef, newID string) (next Lease, write bool, err error) {
	sameHolder := current.ID != "" && current.Holder == req.Holder
	revoked := current.ID != "" && current.State != Active
	switch {
	case sameHolder && req.Sequence < current.Sequence:
		return Lease{}, false, ErrStaleRequest
	case sameHolder && req.Sequence == current.Sequence: // The holder sent the request to several peers.
		return current, false, nil
	case revoked && (req.CleanedUp != current.ID || len(current.Deleting) > 0):
		return current, false, nil
	case revoked || !sameHolder:
		next = Lease{ID: newID, State: Active, Holder: req.Holder, Witnesses: witnesses, WitnessVersion: 1}
	default:
		next = current
		next.Armed, next.ArmedFor = false, 0
		if req.Lease == current.ID {
			next.Armed, next.ArmedFor = req.Armed, req.ArmedFor
		}
		if req.Lease == current.ID && req.WitnessVersion == current.WitnessVersion {
			next.PreviousWitnesses = nil
			if !slices.Equal(witnesses, current.Witnesses) {
				next.PreviousWitnesses, next.Witnesses = current.Witnesses, witnesses
				next.WitnessVersion++
			}
		}
	}
	next.Sequence, next.Exempt, next.Report = req.Sequence, req.Exempt, req.Report
	return next, true, nil
}

// IsArmed reports whether the node stops its pods when the lease expires.
func (l Lease) IsArmed() bool { return l.Armed || l.ArmedFor > 0 }

// LeaseTime returns the longest time for which the pods of an armed lease may run after a renewal.
func (l Lease) LeaseTime() time.Duration { return max(Duration, l.ArmedFor) }

// Revocable reports whether the leader may call Revoke.
func (l Lease) Revocable() bool { return l.State == Active && l.IsArmed() && len(l.Witnesses) > 0 }

// Revoke ends the renewals through Raft, once the caller has committed the lease.
func (l *Lease) Revoke() {
	if l.State = Revoked; l.ArmedFor > 0 {
		l.State = RevokedExtended
	}
}

// IsRevoked reports whether the lease is revoked, but not yet proven to have expired.
func (l Lease) IsRevoked() bool { return l.State == Revoked || l.State == RevokedExtended }

// ExpiredAfter returns the silence that proves that a lease has expired and that its writes have arrived. Margin covers
// the clock drift during Duration. The rest of the lease time takes a ninth longer on a clock that is 10% slow.
func ExpiredAfter(leaseTime time.Duration) time.Duration {
	extension := max(0, leaseTime-Duration)
	drift := (extension/9 + time.Second - 1).Truncate(time.Second)
	return Duration + Margin + extension + drift
}

// RenewalQuorum returns how many of n witnesses must renew a lease.
func RenewalQuorum(n int) int { return max(1, (n+1)/2) }

// RevocationQuorum returns how many of n witnesses must revoke a lease, so that no renewal quorum is left.
func RevocationQuorum(n int) int { return n - RenewalQuorum(n) + 1 }

// Silence returns a lower bound of the time since the lease was last renewed, or 0 if too few witnesses answered.
// sinceSync is the time since this process first saw the record's ID and Sequence. answers is keyed by node name.
func (l Lease) Silence(sinceSync time.Duration, answers map[string]WitnessStatus) time.Duration {
	silence := sinceSync
	for _, group := range [][]WitnessRef{l.Witnesses, l.PreviousWitnesses} {
		if len(group) == 0 {
			continue
		}
		reported := make([]time.Duration, len(group))
		for i, w := range group {
			reported[i] = answers[w.Node].Silence
		}
		slices.Sort(reported)
		silence = min(silence, reported[len(group)-RevocationQuorum(len(group))])
	}
	return silence
}

// FinalSilence is like Silence, but counts only parties that will never renew the lease again. The leader may move the
// lease to the state Fenced when the result reaches ExpiredAfter(l.LeaseTime()).
func (l Lease) FinalSilence(sinceSync time.Duration, answers map[string]WitnessStatus) time.Duration {
	if l.State == Active {
		return 0
	}
	final := make(map[string]WitnessStatus, len(answers))
	for node, status := range answers {
		if status.Revoked {
			final[node] = status
		}
	}
	return l.Silence(sinceSync, final)
}
