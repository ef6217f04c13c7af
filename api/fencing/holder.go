package fencing

import (
	"slices"
	"time"
)

// Holder is a node's side of its lease. It must survive a restart of the process, but not a reboot. The caller saves
// it and brings the packet filter in line with it before it sends any request.
type Holder struct {
	// ID is random, and is the only field that the caller sets.
	ID             string       `json:"id"`
	Sequence       uint64       `json:"sequence"`
	Lease          string       `json:"lease,omitempty"`
	Witnesses      []WitnessRef `json:"witnesses,omitempty"`
	WitnessVersion uint64       `json:"witnessVersion,omitempty"`
	// Armed means that fenced pods must lose access at the Deadline.
	Armed bool `json:"armed,omitempty"`
	// Expiry is the last renewal plus Duration, whatever the lease time, because a downgraded agent continues from it.
	Expiry time.Duration `json:"expiry,omitempty"`
	// LeaseTime is in effect, and WantedLeaseTime is what the requests announce. Zero means Duration. LeaseTime never
	// exceeds the value in any request that the record may reflect.
	LeaseTime       time.Duration `json:"leaseTimeNanoseconds,omitempty"`
	WantedLeaseTime time.Duration `json:"wantedLeaseTimeNanoseconds,omitempty"`
	// Releasing means that the last request asked to disarm the lease.
	Releasing bool `json:"releasing,omitempty"`
	// Exempt holds the UIDs of the pods that may run without a lease.
	Exempt []string `json:"exempt,omitempty"`
	// Cleanup is the lost lease whose pods the node must remove, and CleanedUp the last one for which it has done so.
	Cleanup   string `json:"cleanup,omitempty"`
	CleanedUp string `json:"cleanedUp,omitempty"`
}

// Deadline returns when the lease expires, or 0 if it has never been renewed.
func (h *Holder) Deadline() time.Duration {
	if h.Expiry == 0 {
		return 0
	}
	return h.Expiry + max(0, h.LeaseTime-Duration)
}

// Blocked reports whether the fenced pods that exist must be without access.
func (h *Holder) Blocked(now time.Duration) bool {
	return h.Cleanup != "" || h.Armed && now >= h.Deadline()
}

// MayStart reports whether the node may start fenced pods.
func (h *Holder) MayStart(now time.Duration) bool { return h.Lease != "" && !h.Blocked(now) }

// Arm makes the pods depend on the lease. Call it only after a successful Round, so that they survive an outage of the
// control plane from the start.
func (h *Holder) Arm(now time.Duration) {
	if h.Lease != "" && now < h.Expiry {
		h.Armed = true
	}
}

// NewRequest returns the next request to the control plane, and invalidates the answers to all earlier ones.
// exempt holds the UIDs of the pods that should be exempt. release asks to disarm the lease.
func (h *Holder) NewRequest(exempt []string, release bool) SyncRequest {
	h.Sequence++
	h.Releasing = release || len(h.Witnesses) == 0
	h.Exempt = slices.DeleteFunc(slices.Clone(h.Exempt), func(uid string) bool { return !slices.Contains(exempt, uid) })
	req := SyncRequest{
		Holder: h.ID, Sequence: h.Sequence, Lease: h.Lease, WitnessVersion: h.WitnessVersion,
		Armed: h.Armed && !h.Releasing, Exempt: exempt, CleanedUp: h.CleanedUp,
	}
	if req.Armed && h.WantedLeaseTime > Duration {
		req.Armed, req.ArmedFor = false, h.WantedLeaseTime
	}
	return req
}

// Synced applies the control plane's answer to a request that was created at or after the time sent. It reports whether
// Expiry moved to sent plus Duration.
func (h *Holder) Synced(req SyncRequest, answer SyncResponse, sent, now time.Duration) bool {
	lease := answer.Lease
	switch {
	case req.Holder != h.ID || req.Sequence != h.Sequence || h.Cleanup != "":
		return false
	case lease.State != Active:
		if h.Lease != "" || h.CleanedUp != lease.ID {
			h.lose(lease.ID)
		}
		return false
	case h.Lease != "" && h.Lease != lease.ID && h.Blocked(now):
		// A restore may have erased the record that said that this node was fenced.
		h.lose(h.Lease)
		return false
	}
	// A new lease starts disarmed in the record. It must do so here too, because it may not have working witnesses yet.
	h.Armed = h.Armed && !h.Releasing && h.Lease == lease.ID
	h.Lease, h.Witnesses, h.WitnessVersion, h.Exempt = lease.ID, lease.Witnesses, lease.WitnessVersion, lease.Exempt
	h.LeaseTime, h.WantedLeaseTime = answer.LeaseTime, answer.LeaseTime
	if req.IsArmed() { // A longer lease time applies only after the next request has announced it.
		h.LeaseTime = min(h.LeaseTime, req.ArmedFor)
	}
	return h.extend(sent)
}

func (h *Holder) lose(lease string) {
	h.Sequence++ // Another peer's answer to the same request may still arrive.
	h.Cleanup, h.Lease, h.Witnesses, h.Expiry = lease, "", nil, 0
}

// FinishCleanup records that the node has killed the fenced pods of a lost lease and discarded their unwritten data.
func (h *Holder) FinishCleanup(lease string) {
	if lease != "" && lease == h.Cleanup {
		h.Cleanup, h.CleanedUp, h.Armed = "", lease, false
	}
}

// Round is one attempt to renew a lease at its witnesses. Rounds may overlap.
type Round struct {
	Lease     string
	Witnesses []WitnessRef
	Start     time.Duration
}

// NewRound starts a round. The caller then sends a RenewRequest to each of its witnesses.
func (h *Holder) NewRound(now time.Duration) Round {
	return Round{Lease: h.Lease, Witnesses: h.Witnesses, Start: now}
}

// Renewed records that so many different witnesses have renewed the lease in a round. It reports whether Expiry moved
// to the start of the round plus Duration.
func (h *Holder) Renewed(r Round, witnesses int) bool {
	return r.Lease != "" && r.Lease == h.Lease && witnesses >= RenewalQuorum(len(r.Witnesses)) && h.extend(r.Start)
}

func (h *Holder) extend(from time.Duration) bool {
	if from+Duration <= h.Expiry {
		return false
	}
	h.Expiry = from + Duration
	return true
}
