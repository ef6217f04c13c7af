package fencingagent

import (
	"context"
	"net"
	"slices"
	"strconv"
	"time"

	"github.com/tripod-cluster/tripod/api/fencing"
	"github.com/tripod-cluster/tripod/api/fencing/agentapi"
	"github.com/tripod-cluster/tripod/features/fencing/node/fencingagent/packetfilter"
	"github.com/tripod-cluster/tripod/features/fencing/node/fencingagent/watchdog"
)

// usesHostTraffic reports whether the filter cannot tell the pod's traffic from the host's.
func usesHostTraffic(pod agentapi.Pod) bool { return pod.HostNetwork || pod.UnknownStorage }

// filterRules returns what the packet filter must cover. The caller holds mu.
func (a *Agent) filterRules() packetfilter.Rules {
	rules := packetfilter.Rules{TCPPorts: slices.Clone(a.cfg.TCPPorts), UDPPorts: a.cfg.UDPPorts}
	if a.lease.Blocked(a.cfg.Now()) {
		rules.Mode = packetfilter.Closed // A lost lease may still have a timer, and timers pause during a suspend.
	} else if a.lease.Armed {
		rules.Mode = packetfilter.Leased
	}
	for _, pod := range possiblePods(a.lease, a.workloads) {
		if pod.HostNetwork {
			pod.Addresses = nil // They are the host's.
		}
		if !a.lease.fences(pod) {
			rules.ExemptPods = append(rules.ExemptPods, pod.Addresses...)
			continue
		}
		rules.FencedPods = append(rules.FencedPods, pod.Addresses...)
		rules.Storage = append(rules.Storage, pod.Storage...)
		rules.WholeHost = rules.WholeHost || usesHostTraffic(pod)
		rules.UnknownStorage = rules.UnknownStorage || pod.UnknownStorage
	}
	servers := a.cfg.Network.Peers()
	for _, witness := range a.lease.Witnesses {
		servers = append(servers, witness.Address)
	}
	for _, server := range servers {
		_, text, _ := net.SplitHostPort(server) // An invalid address has no port.
		if port, err := strconv.ParseUint(text, 10, 16); err == nil {
			rules.TCPPorts = append(rules.TCPPorts, uint16(port))
		}
	}
	slices.Sort(rules.TCPPorts)
	rules.LeaseTime = a.lease.LeaseTime
	return rules
}

// applyFilter brings the packet filter in line with the state at the time of the call, or a later one.
func (a *Agent) applyFilter() error {
	a.filterMu.Lock()
	defer a.filterMu.Unlock()
	a.mu.Lock()
	rules := a.filterRules()
	a.mu.Unlock()

	repaired, err := a.cfg.Filter.Apply(rules)

	a.mu.Lock()
	defer a.mu.Unlock()
	a.setProblem(packetFilter, err)
	if repaired {
		a.cfg.Timers.StopSharing()
		a.wakeRounds.send()
	}
	return err
}

// applyFreezer freezes the fenced pods while the lease is blocked, and thaws them otherwise.
func (a *Agent) applyFreezer() error {
	a.freezerMu.Lock()
	defer a.freezerMu.Unlock()
	a.mu.Lock()
	blocked := a.lease.Blocked(a.cfg.Now())
	killed := a.lease.Cleanup != "" && a.lease.Killed == a.lease.Cleanup
	want := map[string]bool{}
	for _, pod := range a.workloads.Pods {
		if pod.Cgroup != "" {
			want[pod.Cgroup] = blocked && !killed && a.lease.fences(pod)
		}
	}
	a.frozen = a.frozen && blocked
	a.mu.Unlock()

	err := a.cfg.Freezer.Apply(want)

	a.mu.Lock()
	defer a.mu.Unlock()
	a.setProblem(cgroupFreezer, err)
	if frozen := blocked && err == nil; frozen != a.frozen {
		a.frozen = frozen
		a.wakeLoops()
	}
	return err
}

// watchdogTimeout returns the timeout with which to feed the watchdog, or 0 to let its countdown continue. remaining is
// the time until the lease expires. The host must reset within the margin, unless the expiry was enforced.
func watchdogTimeout(remaining time.Duration, enforced bool) time.Duration {
	if enforced {
		return watchdog.MaxTimeout
	}
	// The kernel feeds the watchdog once more when the process dies, which may be a tick later.
	timeout := (remaining + fencing.Margin - 2*tick).Truncate(time.Second)
	if timeout < watchdog.MinTimeout {
		return 0
	}
	return min(timeout, watchdog.MaxTimeout)
}

// runWatchdog feeds the watchdog while the lease is armed. When ctx ends, it stops the watchdog without waiting for the
// other loops.
func (a *Agent) runWatchdog(ctx context.Context) {
	for {
		a.mu.Lock()
		now, state, armed := a.cfg.Now(), a.watchdog, a.lease.Armed
		timeout := watchdogTimeout(a.lease.Deadline()-now, a.lease.Blocked(now) && a.frozen && a.problems[packetFilter] == "")
		a.mu.Unlock()

		done := ctx.Err() != nil
		if done || !armed {
			state = watchdog.State{}
			if err := a.cfg.Watchdog.Stop(); err != nil {
				a.cfg.Log.Error("cannot stop the watchdog", "err", err)
			}
		} else if timeout > 0 {
			state = a.cfg.Watchdog.Feed(timeout)
		}

		a.mu.Lock()
		a.watchdog = state
		a.mu.Unlock()
		if done {
			return
		}
		select {
		case <-ctx.Done():
		case <-a.wakeWatchdog:
		case <-time.After(tick):
		}
	}
}
