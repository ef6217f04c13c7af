// Package check holds the invariants of a chaos run. Each is a pure function of the recorded history, and none uses
// code of the product.
package check

import (
	"fmt"
	"slices"
	"time"

	"github.com/tripod-cluster/tripod/test/suites/chaos/internal/history"
)

// Violation is evidence that an invariant does not hold.
type Violation struct {
	Invariant string
	At        time.Time
	Detail    string
}

func newViolation(at time.Time, format string, args ...any) Violation {
	return Violation{At: at, Detail: fmt.Sprintf(format, args...)}
}

type invariantChecker func(*history.History) []Violation

// invariants lists every invariant. The always checker must pass at any time. The settled checker looks at the latest
// observations, and must pass eventually after the last step.
var invariants = []struct {
	name            string
	always, settled invariantChecker
}{
	{name: "acknowledged-writes", always: lostWrites},
	{name: "complete-restore", always: incompleteRestores},
	{name: "fsynced-records", always: lostRecords},
	{name: "undeleted-records", always: recordsLostByDeletion},
	{name: "restored-records", always: wrongVolumeRestores},
	{name: "single-writer", always: interleavedWriters},
	{name: "single-instance", always: concurrentSingletons, settled: silentSingleton},
	{name: "no-needless-fencing", always: unexplainedFencings},
	{name: "healthy-pods-run", always: interruptedPods},
	{name: "healthy-pods-serve", always: interruptedTraffic, settled: unreachableResidents},
	{name: "no-taints", settled: remainingTaints},
	{name: "volume-growth", settled: unexpandedVolumes},
	{name: "run-once", always: repeatedJobRuns},
	{name: "no-unrequested-deletion", always: unrequestedDeletions},
	{name: "no-leftovers", always: persistentOrphans, settled: currentOrphans},
	{name: "network-policy", always: forbiddenConnections},
	{name: "pod-traffic", settled: missingPodTraffic},
	{name: "one-announcer", always: persistentDuplicateARPResponders, settled: addressesWithoutSingleARPResponder},
	{name: "no-needless-pending", always: podsPendingTooLong, settled: currentPendingPods},
	{name: "truthful-status", always: healthyStatusDuringOutage},
	{name: "recovery", settled: failingProbes},
	{name: "workloads-ran", settled: missingObservations},
}

// SafetyViolations returns the violations of what must hold at any time, the earliest first.
func SafetyViolations(h *history.History) []Violation {
	var all []Violation
	for _, invariant := range invariants {
		all = append(all, runChecker(invariant.name, invariant.always, h)...)
	}
	slices.SortStableFunc(all, func(a, b Violation) int { return a.At.Compare(b.At) })
	return all
}

// ConvergenceViolations returns the ways in which the latest observations differ from those of a converged cluster.
func ConvergenceViolations(h *history.History) []Violation {
	var all []Violation
	for _, invariant := range invariants {
		all = append(all, runChecker(invariant.name, invariant.settled, h)...)
	}
	return all
}

func runChecker(name string, c invariantChecker, h *history.History) []Violation {
	if c == nil {
		return nil
	}
	found := c(h)
	for i := range found {
		found[i].Invariant = name
	}
	return found
}

// possiblyUndoneByRestore reports whether a restore may have undone something that happened at the given time, and that was
// missed by an observation that ended at noticed. lastSeen is the start of the last observation that contained it: a
// restore does not excuse the loss of what has survived it.
func possiblyUndoneByRestore(h *history.History, happened history.Interval, lastSeen, noticed time.Time) bool {
	return slices.ContainsFunc(h.Restores, func(r history.Restore) bool {
		survived := !r.Ended.IsZero() && lastSeen.After(r.Ended)
		return !survived && !happened.Ended.Before(r.SnapshotTaken.Began) && r.Overlaps(happened.Began, noticed)
	})
}

// oneSecondInterval returns the interval that a time stands for which was rounded down to a second.
func oneSecondInterval(t time.Time) history.Interval {
	return history.Interval{Began: t, Ended: t.Add(time.Second)}
}

func formatTimeOfDay(t time.Time) string { return t.Format(time.TimeOnly) }
