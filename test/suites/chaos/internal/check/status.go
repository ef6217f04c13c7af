package check

import (
	"time"

	"github.com/tripod-cluster/tripod/test/suites/chaos/internal/history"
)

// maxUnreportedOutage is how long a client may fail before `controld status` must report a problem. It exceeds the 40 s
// after which the control plane counts a node as lost.
const maxUnreportedOutage = time.Minute

// maxProbeGap is the longest time between the results of two probes of one outage. It exceeds a probe's timeout and
// pause, so a longer gap means that the client itself stalled, and its timeouts say nothing about the cluster.
const maxProbeGap = 15 * time.Second

// healthyStatusDuringOutage finds a status command that exited 0 while a probe had failed for maxUnreportedOutage and went
// on failing. It reports each outage once.
func healthyStatusDuringOutage(h *history.History) (found []Violation) {
	for target, probes := range h.ProbesByTarget {
		for first := 0; first < len(probes); first++ {
			if probes[first].Error == "" {
				continue
			}
			last := first
			for last+1 < len(probes) && probes[last+1].Error != "" && probes[last+1].Ended.Sub(probes[last].Ended) <= maxProbeGap {
				last++
			}
			for _, status := range h.StatusCommandRuns {
				if status.ExitCode == 0 && status.Began.Sub(probes[first].Ended) >= maxUnreportedOutage && status.Ended.Before(probes[last].Began) {
					found = append(found, newViolation(status.Ended, "controld status exited 0 on host %d, although %s has failed since %s: %s",
						status.Host, target, formatTimeOfDay(probes[first].Began), probes[last].Error))
					break
				}
			}
			first = last
		}
	}
	return found
}

// failingProbes finds targets whose latest probe failed.
func failingProbes(h *history.History) (found []Violation) {
	for target, probes := range h.ProbesByTarget {
		if probe := probes[len(probes)-1]; probe.Error != "" {
			found = append(found, newViolation(probe.Ended, "%s fails: %s", target, probe.Error))
		}
	}
	return found
}
