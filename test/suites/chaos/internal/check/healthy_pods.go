package check

import (
	"slices"
	"strings"
	"time"

	"github.com/tripod-cluster/tripod/test/suites/chaos/internal/history"
)

// longRunningWorkloads leaves out the Jobs, and the filler pods, which any other pod may preempt.
var longRunningWorkloads = []string{"web", "ledger", "archive", "singleton", "client", "resident"}

// interruptedPods finds a ready pod on a healthy host that was marked as not ready, restarted or deleted.
func interruptedPods(h *history.History) (found []Violation) {
	for i := 1; i < len(h.APISamples); i++ {
		earlier, later := h.APISamples[i-1], h.APISamples[i]
		between := history.Interval{Began: earlier.Began, Ended: later.Ended}
		for _, pod := range earlier.Pods {
			if pod.ReadySince.IsZero() || pod.Terminating || !slices.Contains(longRunningWorkloads, pod.Workload) {
				continue
			}
			if change := unrequestedPodChange(h, pod, later); change != "" && !hostDisturbed(h, pod.Host, between) {
				found = append(found, newViolation(later.Ended, "pod %s %s, although host %d was running and connected", pod.Name, change, pod.Host))
			}
		}
	}
	return found
}

// unrequestedPodChange describes what has happened to a ready pod by the time of a later sample, or returns "".
func unrequestedPodChange(h *history.History, pod history.Pod, later history.APISample) string {
	i := slices.IndexFunc(later.Pods, func(p history.Pod) bool { return p.UID == pod.UID })
	switch {
	case i < 0 || later.Pods[i].Terminating:
		// A rollout can wait for a failed host, so it may reach a pod long after its step.
		if workloadChanged(h, pod.Workload, history.Interval{Began: pod.Created, Ended: later.Ended}) {
			return ""
		}
		return "was deleted"
	case workloadChanged(h, pod.Workload, later.Interval) && slices.ContainsFunc(h.Restores, func(r history.Restore) bool {
		return r.Overlaps(later.Began.Add(-workloadSettlingTime), later.Ended)
	}):
		return "" // The snapshot's pod may have been starting, or may have been replaced since.
	case later.Pods[i].Restarts != pod.Restarts:
		return "was restarted"
	case !later.Pods[i].ReadySince.Equal(pod.ReadySince):
		return "was marked as not ready"
	}
	return ""
}

// interruptedTraffic finds the first failed request to each healthy host's resident pod, and to each load balancer while
// all hosts were healthy. Requests before the first step do not count, because the site is still starting.
func interruptedTraffic(h *history.History) (found []Violation) {
	failed := func(p history.Probe) bool {
		return p.Error != "" && len(h.Steps) > 0 && p.Began.After(h.Steps[0].Began)
	}
	var hosts []int
	for host, probes := range h.ResidentProbesByHost {
		hosts = append(hosts, host)
		if i := slices.IndexFunc(probes, func(p history.Probe) bool { return failed(p) && !hostDisturbed(h, host, p.Interval) }); i >= 0 {
			found = append(found, newViolation(probes[i].Ended, "host %d was running and connected, but its resident pod failed a client: %s", host, probes[i].Error))
		}
	}
	for target, probes := range h.ProbesByTarget {
		if !strings.HasPrefix(target, history.LoadBalancerTarget) {
			continue
		}
		if i := slices.IndexFunc(probes, func(p history.Probe) bool {
			return failed(p) && !workloadChanged(h, "web", p.Interval) &&
				!slices.ContainsFunc(hosts, func(host int) bool { return hostDisturbed(h, host, p.Interval) })
		}); i >= 0 {
			found = append(found, newViolation(probes[i].Ended, "all hosts were running and connected, but %s failed a client: %s", target, probes[i].Error))
		}
	}
	return found
}

// unreachableResidents finds the hosts whose resident pod failed the latest request.
func unreachableResidents(h *history.History) (found []Violation) {
	for host, probes := range h.ResidentProbesByHost {
		if probe := probes[len(probes)-1]; probe.Error != "" {
			found = append(found, newViolation(probe.Ended, "the resident pod of host %d fails: %s", host, probe.Error))
		}
	}
	return found
}

// hostDisturbed reports whether a step may have interrupted the pods of a host during an observation. A restore extends
// the observation back to its snapshot, because the pods' addresses and statuses return to that time.
func hostDisturbed(h *history.History, host int, observed history.Interval) bool {
	for _, restore := range h.Restores {
		if mayHaveAffected(h, host, restore.Interval, observed) && restore.SnapshotTaken.Began.Before(observed.Began) {
			observed.Began = restore.SnapshotTaken.Began
		}
	}
	return slices.ContainsFunc(h.Steps, func(step history.Step) bool {
		return slices.Contains(step.DisturbedHosts, host) && mayHaveAffected(h, host, step.Interval, observed)
	})
}

func mayHaveAffected(h *history.History, host int, disruption, observed history.Interval) bool {
	return disruption.Overlaps(observed.Began, observed.Ended) || mayBeRecovering(h, host, disruption, observed.Began)
}

// workloadSettlingTime is how long after a step its controller may still be replacing pods.
const workloadSettlingTime = 2 * time.Minute

func workloadChanged(h *history.History, workload string, during history.Interval) bool {
	return slices.ContainsFunc(h.Steps, func(step history.Step) bool {
		return slices.Contains(step.ChangedWorkloads, workload) && step.Overlaps(during.Began.Add(-workloadSettlingTime), during.Ended)
	})
}
