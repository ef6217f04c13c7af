package check

import (
	"slices"
	"time"

	"github.com/tripod-cluster/tripod/test/suites/chaos/internal/history"
)

// repeatedJobRuns finds a Job whose container started twice, in one pod or in two. The Jobs allow no retry.
func repeatedJobRuns(h *history.History) (found []Violation) {
	var runs []history.JobRun
	for _, log := range h.LogsByHost {
		runs = append(runs, log.JobRuns...)
	}
	slices.SortStableFunc(runs, func(a, b history.JobRun) int { return a.At.Compare(b.At) })
	latest := map[string]history.JobRun{}
	for _, run := range runs {
		first, repeated := latest[run.JobUID]
		latest[run.JobUID] = run
		switch {
		case !repeated || restoreAllowsRerun(h, first, run):
		case first.PodUID == run.PodUID:
			found = append(found, newViolation(run.At, "pod %s ran at %s and again", run.PodUID, formatTimeOfDay(first.At)))
		default:
			found = append(found, newViolation(run.At, "Job %s ran in pod %s at %s and again in pod %s", run.JobUID, first.PodUID, formatTimeOfDay(first.At), run.PodUID))
		}
	}
	return found
}

// stalePodStartWindow is how long after a restore a node may still start a pod that it got before, for example because
// its noded or containerd was paused.
const stalePodStartWindow = 90 * time.Second

// restoreAllowsRerun reports whether a restore excuses the second run. The restoring peer cannot know of a pod that the
// other peers bind after it has stopped. A Job whose creation was not acknowledged counts as in the snapshot.
func restoreAllowsRerun(h *history.History, first, second history.JobRun) bool {
	return slices.ContainsFunc(h.Restores, func(r history.Restore) bool {
		return h.JobRequestTimeByUID[first.JobUID].Before(r.SnapshotTaken.Ended) && !oneSecondInterval(first.At).Ended.Before(r.Began) &&
			r.Overlaps(first.At.Add(-stalePodStartWindow), oneSecondInterval(second.At).Ended) &&
			!scheduledBefore(h, first.PodUID, r.SnapshotTaken.Began)
	})
}

func scheduledBefore(h *history.History, podUID string, t time.Time) bool {
	return slices.ContainsFunc(h.APISamples, func(sample history.APISample) bool {
		return sample.Ended.Before(t) && slices.ContainsFunc(sample.Pods, func(p history.Pod) bool { return p.UID == podUID && p.Node != "" })
	})
}
