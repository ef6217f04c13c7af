package fencingagent

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/tripod-cluster/tripod/api/fencing"
)

const (
	// minSyncPause combines the changes of pods that start together into one write.
	minSyncPause = 100 * time.Millisecond
	maxSyncPause = 4 * time.Second
)

// syncState is what an Agent remembers about its requests to the control plane.
type syncState struct {
	// acknowledged is the last request, without its sequence number, if it was answered.
	acknowledged *fencing.SyncRequest
	finishedAt   time.Duration
	// dueAt is the time of the next request if nothing changes. notBefore delays all requests but urgent ones.
	dueAt, notBefore time.Duration
	failures         int
	// disabled is true if the last answer said that fencing is off.
	disabled bool
}

// wantsRelease reports whether the lease should be disarmed. The caller holds mu.
func (a *Agent) wantsRelease() bool {
	cannotEnforce := a.problems[packetFilter] != "" || a.problems[leaseTimers] != "" || a.problems[cgroupFreezer] != ""
	return a.stopping || a.sync.disabled || a.lease.Forced || cannotEnforce || lostPods(a.lease, a.workloads)
}

// newRequest advances holder, which may be a copy. The caller holds mu.
func (a *Agent) newRequest(holder *fencing.Holder) fencing.SyncRequest {
	var exempt []string
	for _, pod := range a.workloads.Pods {
		if pod.WantsExemption {
			exempt = append(exempt, pod.UID)
		}
	}
	req := holder.NewRequest(exempt, a.wantsRelease())
	req.Report = fencing.NodeReport{
		WitnessID: a.witnessID, WitnessPort: a.witnessPort, Unresponsive: a.unresponsiveWitnesses(),
		Watchdog: a.watchdog.Name, Problem: strings.Join(a.localProblems(), "; "), FollowsLeaseTime: true, Bonds: a.bonds,
	}
	return req
}

// syncDue reports whether to send a request now. The caller holds mu.
func (a *Agent) syncDue() bool {
	now := a.cfg.Now()
	if a.lease.Armed && a.lease.Cleanup == "" {
		// A round gets one interval to reach its quorum. After that, the control plane renews at every interval.
		witnessesFail := now-a.rounds.lastQuorum >= 2*fencing.RenewInterval
		pause := tick
		if now >= a.lease.Expiry {
			pause = fencing.RenewInterval
		}
		if witnessesFail && a.lease.Expiry-now <= fencing.Duration-fencing.RenewInterval && now-a.sync.finishedAt >= pause {
			return true
		}
	}
	if now < a.sync.notBefore {
		return false
	}
	preview := a.lease.Holder
	req := a.newRequest(&preview)
	req.Sequence = 0
	return now >= a.sync.dueAt || !reflect.DeepEqual(&req, a.sync.acknowledged) || preview.Armed && preview.Releasing
}

// syncIfDue sends one request and waits for its answer. Requests cannot overlap, because each invalidates the last.
func (a *Agent) syncIfDue(ctx context.Context) {
	a.mu.Lock()
	if !a.syncDue() {
		a.mu.Unlock()
		return
	}
	at, req := a.startAttempt(), a.newRequest(&a.lease.Holder)
	a.sync.acknowledged = nil // The request may be committed even if no answer arrives.
	saved := a.saveLease()
	a.mu.Unlock()

	// The leader relies on the filter as soon as it reads that the lease is armed. After a failure, the next request
	// asks for a release.
	if !saved || req.IsArmed() && a.applyFilter() != nil {
		return
	}
	callCtx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	answer, err := a.cfg.Network.Sync(callCtx, req)
	if err == nil && answer.Lease.ID == "" {
		err = errors.New("the answer contains no lease")
	}
	a.update(func() {
		a.sync.finishedAt = a.cfg.Now()
		if err == nil {
			a.applyAnswer(req, answer, at)
		} else if ctx.Err() == nil {
			a.recordSyncFailure(err)
		}
	})
}

// recordSyncFailure delays the next request. The caller holds mu.
func (a *Agent) recordSyncFailure(err error) {
	pause := min(maxSyncPause, tick<<min(a.sync.failures, 8))
	if a.stopping || a.lease.Lease == "" {
		pause = min(pause, time.Second)
	}
	a.sync.notBefore = a.sync.finishedAt + pause - rand.N(pause/4)
	// The text is set once, because the peer that fails last differs from one request to the next.
	const reportAfter = 3
	if a.sync.failures++; a.sync.failures%30 == reportAfter {
		a.setProblem(controlPlane, fmt.Errorf("the control plane does not renew the fencing lease: %w: run `controld status` on a peer", err))
	}
}

// applyAnswer updates the holder and schedules the next request. The caller holds mu.
func (a *Agent) applyAnswer(req fencing.SyncRequest, answer fencing.SyncResponse, at attempt) {
	if req.Sequence != a.lease.Sequence {
		return // A forced release came in between.
	}
	now, before := a.sync.finishedAt, a.lease.Holder
	if a.lease.Synced(req, answer, at.start, now) {
		a.confirm(at)
	}
	a.lease.Forced = false
	a.saveLease()
	a.setProblem(controlPlane, nil)

	interval := fencing.SyncInterval - rand.N(fencing.SyncInterval/10)
	switch {
	case a.lease.Lease == "":
		interval = time.Second
	case answer.SyncAfterSeconds > 0:
		interval = min(interval, time.Duration(answer.SyncAfterSeconds)*time.Second)
	case answer.Enabled != a.workloads.Enabled:
		interval = maxSyncPause
	}
	req.Sequence = 0
	a.sync = syncState{acknowledged: &req, finishedAt: now, dueAt: at.start + interval, notBefore: now + minSyncPause, disabled: !answer.Enabled}
	if a.lease.Cleanup != "" {
		a.sync.notBefore = now + interval
	}
	if a.lease.Lease != before.Lease || !slices.Equal(a.lease.Witnesses, before.Witnesses) {
		a.wakeRounds.send()
	}
}
