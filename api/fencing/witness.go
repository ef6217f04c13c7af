package fencing

import (
	"maps"
	"slices"
	"time"
)

// keptRevocations bounds the revocations per node. A node uses only its latest lease, so one would do if the leaders'
// requests could not arrive out of order.
const keptRevocations = 8

// WitnessState is the part of a Witness that must be on disk.
type WitnessState struct {
	// ID is random.
	ID string `json:"id"`
	// Revoked holds lease IDs by node name.
	Revoked map[string][]string `json:"revoked,omitempty"`
}

// Witness renews the leases of other nodes until the leader revokes them.
type Witness struct {
	state    WitnessState
	started  time.Duration
	renewals map[string]renewal
}

type renewal struct {
	lease string
	at    time.Duration
}

// NewWitness returns a witness that assumes that it renewed every lease just before now.
func NewWitness(state WitnessState, now time.Duration) *Witness {
	return &Witness{state: state, started: now, renewals: map[string]renewal{}}
}

// Renew answers a request of the named node.
func (w *Witness) Renew(node string, req RenewRequest, now time.Duration) RenewResponse {
	if req.WitnessID != w.state.ID || w.revoked(LeaseRef{Node: node, Lease: req.Lease}) {
		return RenewResponse{}
	}
	w.renewals[node] = renewal{lease: req.Lease, at: now}
	return RenewResponse{Renewed: true}
}

// Revoke stops the renewals of a lease. The caller must have the returned state on disk before it tells the leader
// that the lease is revoked. The witness never changes a state that it has returned.
func (w *Witness) Revoke(ref LeaseRef) WitnessState {
	if !w.revoked(ref) {
		revoked := map[string][]string{}
		maps.Copy(revoked, w.state.Revoked)
		leases := append(slices.Clone(revoked[ref.Node]), ref.Lease)
		revoked[ref.Node] = leases[max(0, len(leases)-keptRevocations):]
		w.state.Revoked = revoked
	}
	return w.state
}

func (w *Witness) revoked(ref LeaseRef) bool {
	return slices.Contains(w.state.Revoked[ref.Node], ref.Lease)
}

// Status returns what the witness knows about a lease.
func (w *Witness) Status(ref LeaseRef, now time.Duration) WitnessStatus {
	return WitnessStatus{Silence: now - max(w.started, w.renewals[ref.Node].at), Revoked: w.revoked(ref)}
}

// Suspects returns the leases that have been silent for between SuspectAfter and limit. The limit ends the reports on
// nodes that have moved to other witnesses.
func (w *Witness) Suspects(now, limit time.Duration) []LeaseRef {
	var suspects []LeaseRef
	for _, node := range slices.Sorted(maps.Keys(w.renewals)) {
		r := w.renewals[node]
		ref := LeaseRef{Node: node, Lease: r.lease}
		if silence := now - r.at; silence >= SuspectAfter && silence < limit && !w.revoked(ref) {
			suspects = append(suspects, ref)
		}
	}
	return suspects
}
