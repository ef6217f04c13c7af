package fencingagent

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/tripod-cluster/tripod/api/fencing"
	"github.com/tripod-cluster/tripod/features/fencing/node/fencingagent/packetfilter"
)

const (
	// requestTimeout ends a request when its answer could hardly extend the lease any more.
	requestTimeout = fencing.Duration - fencing.RenewInterval
	// toleratedTimerFailures lets the filter be repaired after a flush without a release of the lease.
	toleratedTimerFailures = 2
)

// roundState is what an Agent remembers about its renewals at the witnesses.
type roundState struct {
	witnesses map[fencing.WitnessRef]*witnessState
	// lastQuorum is the start of the latest successful round.
	lastQuorum time.Duration
	// timerFailures counts the renewals in a row that did not reach the kernel.
	timerFailures int
}

type witnessState struct {
	lastRenewal time.Duration // or the time of the first request
	problem     string
}

// attempt is a kernel timer that was started for a request, or the reason why there is none.
type attempt struct {
	start time.Duration
	timer *packetfilter.Timer
	err   error
}

// startAttempt must be called before the request is created. The caller holds mu.
func (a *Agent) startAttempt() attempt {
	at := attempt{start: a.cfg.Now()}
	if at.timer, at.err = a.cfg.Timers.Start(at.start); at.err == nil {
		at.start = at.timer.Start
	}
	return at
}

// confirm extends the lease in the kernel, after the holder has done so. The caller holds mu.
func (a *Agent) confirm(at attempt) {
	if at.err == nil {
		at.err = a.cfg.Timers.Confirm(at.timer)
	}
	if at.err == nil {
		a.rounds.timerFailures = 0
		a.setProblem(leaseTimers, nil)
	} else if a.rounds.timerFailures++; a.rounds.timerFailures > toleratedTimerFailures {
		a.setProblem(leaseTimers, at.err)
	}
}

// startRound sends a request to each witness, and does not wait for the answers.
func (a *Agent) startRound(ctx context.Context, requests *sync.WaitGroup) {
	a.mu.Lock()
	defer a.mu.Unlock()
	maps.DeleteFunc(a.rounds.witnesses, func(w fencing.WitnessRef, _ *witnessState) bool {
		return a.disabled() || !slices.Contains(a.lease.Witnesses, w)
	})
	if len(a.lease.Witnesses) == 0 || a.disabled() {
		return
	}
	at := a.startAttempt()
	round, renewals := a.lease.NewRound(at.start), 0
	for _, witness := range round.Witnesses {
		state := a.rounds.witnesses[witness]
		if state == nil {
			state = &witnessState{lastRenewal: at.start}
			a.rounds.witnesses[witness] = state
		}
		requests.Go(func() {
			ctx, cancel := context.WithTimeout(ctx, requestTimeout)
			defer cancel()
			renewed, err := a.cfg.Network.Renew(ctx, witness, round.Lease)
			a.mu.Lock()
			defer a.mu.Unlock()
			switch {
			case renewed:
				*state = witnessState{lastRenewal: a.cfg.Now()}
				if renewals++; renewals == fencing.RenewalQuorum(len(round.Witnesses)) {
					a.finishRound(round, renewals, at)
				}
			case state.lastRenewal > at.start: // A later round has already succeeded.
			case err != nil:
				state.problem = err.Error()
			case state.problem != refusal:
				state.problem, a.sync.dueAt = refusal, 0
				a.wakeSync.send()
			}
		})
	}
}

const refusal = "it refused to renew the lease"

// finishRound applies a round that has reached its quorum. The caller holds mu.
func (a *Agent) finishRound(round fencing.Round, renewals int, at attempt) {
	if round.Lease != a.lease.Lease {
		return
	}
	a.rounds.lastQuorum = max(a.rounds.lastQuorum, round.Start)
	if a.lease.Renewed(round, renewals) {
		a.confirm(at)
	}
	if a.workloads.Enabled && !a.workloads.Incomplete && a.rounds.timerFailures == 0 && !a.wantsRelease() {
		a.lease.Arm(a.cfg.Now())
	}
	a.saveLease()
	a.wakeLoops()
}

// unresponsiveWitnesses returns node names. The caller holds mu.
func (a *Agent) unresponsiveWitnesses() (nodes []string) {
	for _, witness := range a.lease.Witnesses {
		if state := a.rounds.witnesses[witness]; state != nil && state.problem != "" && a.cfg.Now()-state.lastRenewal >= fencing.Duration {
			nodes = append(nodes, witness.Node)
		}
	}
	return nodes
}
