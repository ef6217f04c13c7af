package check

import (
	"slices"
	"time"

	"github.com/tripod-cluster/tripod/test/suites/chaos/internal/history"
)

// concurrentSingletons finds an instance of the singleton that sent a request after another instance had taken over.
func concurrentSingletons(h *history.History) []Violation {
	firstSpans := map[string]history.SingletonSpan{}
	for i, span := range h.SingletonSpans {
		older, seen := firstSpans[span.Instance]
		if !seen {
			firstSpans[span.Instance] = span
			continue
		}
		newer := firstSpans[h.SingletonSpans[i-1].Instance]
		if newer.Began.Before(older.Began) {
			older, newer = newer, older
		}
		if !restoreAllowsOverlap(h, older, newer, span.Began) {
			return []Violation{newViolation(span.Began, "instance %s on host %d and instance %s on host %d acted at the same time",
				older.Instance, older.Host, newer.Instance, newer.Host)}
		}
	}
	return nil
}

// restoreAllowsOverlap reports whether a restore may have removed the pod of the older instance from the API, while its
// node has yet to see that. The singleton has no volume, so no hold makes a pod on another node wait for it.
//
// A pod always waits for one of the same name on its own node, and a restore keeps a pod that has moved since the snapshot.
// That leaves a pod that the restoring peer cannot have known, and one that had replaced the snapshot's pod on its node.
func restoreAllowsOverlap(h *history.History, older, newer history.SingletonSpan, at time.Time) bool {
	return older.Host != newer.Host && slices.ContainsFunc(h.Restores, func(r history.Restore) bool {
		removed := older.Began.After(r.Began) || !r.KeptSingleton && mayHaveReplacedInPlace(h, older, r.SnapshotTaken)
		return removed && newer.Began.After(r.Began) && mayBeRecovering(h, older.Host, r.Interval, at)
	})
}

// mayHaveReplacedInPlace reports whether a snapshot may have the pod of an earlier instance on the host of the given one.
func mayHaveReplacedInPlace(h *history.History, instance history.SingletonSpan, snapshot history.Interval) bool {
	for i := 1; i < len(h.SingletonSpans) && !h.SingletonSpans[i].Began.After(instance.Began); i++ {
		if h.SingletonSpans[i-1].Host == instance.Host && h.SingletonSpans[i].Began.After(snapshot.Began) {
			return true
		}
	}
	return false
}

// hostRecoveryTime is how long a host without further accidents may need to boot and reach the control plane.
const hostRecoveryTime = time.Minute

// mayBeRecovering reports whether a time lies in a disruption or in the host's recovery from it. An accident on the host
// during the recovery prolongs it.
func mayBeRecovering(h *history.History, host int, disruption history.Interval, at time.Time) bool {
	for _, step := range h.Steps {
		if !disruption.Ended.IsZero() && slices.Contains(step.ImpairedHosts, host) && step.Overlaps(disruption.Ended, disruption.Ended.Add(hostRecoveryTime)) {
			disruption.Ended = step.Ended
		}
	}
	return disruption.Overlaps(at.Add(-hostRecoveryTime), at)
}

// silentSingleton reports a singleton that had stopped acting when the clients were last probed.
func silentSingleton(h *history.History) []Violation {
	for _, probes := range h.ProbesByTarget {
		if at := probes[len(probes)-1].Began; at.Sub(h.LatestSingleton().Ended) > maxConnectionAttemptAge {
			return []Violation{newViolation(at, "no instance of the singleton acts")}
		}
	}
	return nil
}

// unexplainedFencings finds hosts that were fenced although no step kept them from renewing their lease.
func unexplainedFencings(h *history.History) (found []Violation) {
	for _, fencing := range h.Fencings {
		if !slices.ContainsFunc(h.Steps, func(step history.Step) bool {
			return slices.Contains(step.SilencedHosts, fencing.Host) && mayBeRecovering(h, fencing.Host, step.Interval, fencing.At.Add(time.Second))
		}) {
			found = append(found, newViolation(fencing.At, "host %d was fenced, although it was running and connected", fencing.Host))
		}
	}
	return found
}

// remainingTaints finds the nodes that have taints in the latest sample.
func remainingTaints(h *history.History) (found []Violation) {
	if len(h.APISamples) == 0 {
		return nil
	}
	sample := h.APISamples[len(h.APISamples)-1]
	for _, node := range sample.Nodes {
		if len(node.Taints) > 0 {
			found = append(found, newViolation(sample.Ended, "node %s has the taints %v", node.Name, node.Taints))
		}
	}
	return found
}
