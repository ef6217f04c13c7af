package fencingagent

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"reflect"
	"slices"
	"strings"

	"github.com/tripod-cluster/tripod/api/fencing"
	"github.com/tripod-cluster/tripod/api/fencing/agentapi"
)

// Component is a part of the agent that can have a problem. Problems are listed in this order.
type Component int

// The exported components are outside this package.
const (
	podCleanup Component = iota
	packetFilter
	leaseTimers
	cgroupFreezer
	runtimeState
	Configuration
	Certificates
	OwnWitness
	controlPlane
)

// publishedStatus is the last status that a caller has seen, without the fields that change at every renewal.
type publishedStatus struct {
	status agentapi.Status
	// changed is closed when the status is replaced.
	changed chan struct{}
}

// SetProblem records a component's problem for the status. A nil error clears it.
func (a *Agent) SetProblem(c Component, err error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.setProblem(c, err)
}

func (a *Agent) setProblem(c Component, err error) {
	delete(a.problems, c)
	if err != nil {
		a.problems[c] = fmt.Sprintf("%.400s", strings.ReplaceAll(err.Error(), "\n", "; "))
	}
}

// localProblems returns the problems to report to the control plane. The caller holds mu.
func (a *Agent) localProblems() (problems []string) {
	for c := range controlPlane {
		if problem := a.problems[c]; problem != "" {
			problems = append(problems, problem)
		}
	}
	if a.watchdog.Failed {
		problems = append(problems, a.watchdog.Reason)
	}
	all, silent := len(a.lease.Witnesses), a.unresponsiveWitnesses()
	if len(silent) > 0 && all-len(silent) < fencing.RenewalQuorum(all) {
		problems = append(problems, fmt.Sprintf("the witnesses on %s do not renew the fencing lease: check that those hosts are up and run noded-fencing.service, "+
			"and that firewalls allow fencing.port (TCP %d by default)", strings.Join(silent, ", "), fencing.DefaultWitnessPort))
	}
	return problems
}

// Status returns the current status.
func (a *Agent) Status() agentapi.Status {
	status, _ := a.publish()
	return status
}

// WaitForChange returns the status as soon as its version differs from the given one, or when ctx ends.
func (a *Agent) WaitForChange(ctx context.Context, version string) agentapi.Status {
	if status, changed := a.publish(); status.Version == version {
		select {
		case <-ctx.Done():
		case <-changed:
		}
	}
	return a.Status()
}

func (a *Agent) publish() (agentapi.Status, <-chan struct{}) {
	a.mu.Lock()
	defer a.mu.Unlock()
	now := a.cfg.Now()
	s := agentapi.Status{
		Version: a.published.status.Version, Disabled: a.disabled(), HasWorkloads: !a.workloads.Incomplete,
		MayStart: a.lease.MayStart(now) || a.lease.Forced, Blocked: a.lease.Blocked(now), Forced: a.lease.Forced,
		Lease: a.lease.Lease, Armed: a.lease.Armed, Exempt: a.lease.Exempt, Cleanup: a.lease.Cleanup,
		Watchdog: a.watchdog.Name, NoWatchdog: a.watchdog.Reason, Problems: a.localProblems(),
	}
	if problem := a.problems[controlPlane]; problem != "" {
		s.Problems = append(s.Problems, problem)
	}
	for _, pod := range a.workloads.Pods {
		if !a.lease.fences(pod) {
			continue
		}
		s.FencedPods++
		if usesHostTraffic(pod) {
			s.HostTrafficPods = append(s.HostTrafficPods, cmp.Or(pod.Name, pod.UID))
		}
	}
	if s.Version == "" || !reflect.DeepEqual(s, a.published.status) {
		s.Version = rand.Text()
		close(a.published.changed)
		a.published = publishedStatus{s, make(chan struct{})}
	}
	s.Remaining = max(0, a.lease.Deadline()-now)
	for _, witness := range a.lease.Witnesses {
		if state := a.rounds.witnesses[witness]; state != nil {
			s.Witnesses = append(s.Witnesses, agentapi.WitnessHealth{Node: witness.Node, Address: witness.Address, Problem: state.problem})
		}
	}
	return s, a.published.changed
}

// logChanges publishes the status, logs how it differs from the previous one, and returns it.
func (a *Agent) logChanges(previous agentapi.Status) agentapi.Status {
	s := a.Status()
	if summary := s.Summary(); previous.Version == "" || summary != previous.Summary() {
		log := a.cfg.Log.Info
		if s.Blocked || s.Forced {
			log = a.cfg.Log.Warn
		}
		log(summary, "lease", cmp.Or(s.Lease, s.Cleanup), "fencedPods", s.FencedPods)
	}
	if s.Watchdog != "" && s.Watchdog != previous.Watchdog {
		a.cfg.Log.Info("started the watchdog", "watchdog", s.Watchdog)
	}
	for _, problem := range s.Problems {
		if !slices.Contains(previous.Problems, problem) {
			a.cfg.Log.Warn("fencing has a problem", "err", problem)
		}
	}
	return s
}
