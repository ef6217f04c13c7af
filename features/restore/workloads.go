package restore

import (
	"slices"

	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

func checkPod(_ *planner, s *Step) {
	switch {
	case !runsToCompletion(s.saved):
		s.Note = "its containers run again from the start"
	case hasNodeNameFromUser(s.saved): // Such a pod cannot have a scheduling gate.
		s.cancel("it may have finished since the snapshot, and would start at once because it names its node: create it again yourself if it should run")
	default:
		s.Note = "it is not scheduled, because it may have finished since the snapshot: remove its scheduling gate " + restoredPodGate + " to run it"
	}
}

// isQueued reports whether another controller decides when a Job is suspended.
func isQueued(job *object) bool {
	manager := text(job, "spec", "managedBy")
	return manager != "" && manager != batchv1.JobControllerName || job.GetLabels()["kueue.x-k8s.io/queue-name"] != ""
}

func checkJob(_ *planner, s *Step) {
	if isQueued(s.saved) {
		s.cancel("it may have finished since the snapshot, and its queue would resume it: create it again yourself if it should run")
		return
	}
	s.Note = "it is suspended, because it may have finished since the snapshot: set spec.suspend to false to run it"
}

func checkPaused(_ *planner, s *Step) {
	switch {
	case field(s.saved, "spec", "paused") != true:
	case s.Action == Create:
		s.warn("it is paused, so it has no pods until you run `kubectl rollout resume`")
	case s.changes("spec", "template"):
		s.warn("it is paused, so its pods keep their template until you run `kubectl rollout resume`")
	}
}

// checkMissedRuns covers an existing CronJob, which catches up on the last time that was due since its previous run. A
// new CronJob counts from its creation.
func checkMissedRuns(_ *planner, s *Step) {
	switch {
	case s.Action == Create, field(s.saved, "spec", "suspend") == true:
	case field(s.live, "spec", "suspend") == true:
		s.keepField("spec", "suspend")
		s.warn("it stays suspended, because it would start a missed run at once: set spec.suspend to false to resume it")
	case slices.ContainsFunc([]string{"schedule", "timeZone", "startingDeadlineSeconds", "concurrencyPolicy"}, func(name string) bool { return s.changes("spec", name) }):
		s.warn("it starts a Job at once if the old settings make one due since its last run: to prevent that, suspend it before the restore")
	}
}

// checkJobHistory keeps a CronJob from deleting finished Jobs, with their logs and any PVCs that they own.
func checkJobHistory(p *planner, s *Step) {
	if s.Action == Create {
		return
	}
	for _, history := range []struct{ condition, limit string }{{"Complete", "successfulJobsHistoryLimit"}, {"Failed", "failedJobsHistoryLimit"}} {
		var finished int64
		for _, job := range p.live.ofKind(kindJob) {
			if metav1.IsControlledBy(job, s.live) && hasCondition(job, history.condition) {
				finished++
			}
		}
		if s.changes("spec", history.limit) && number(s.saved, "spec", history.limit) < finished {
			s.keepField("spec", history.limit)
			s.warn("it keeps its %s, because the old value would delete Jobs: lower it yourself", history.limit)
		}
	}
}

func hasCondition(o *object, name string) bool {
	return slices.ContainsFunc(items(o, "status", "conditions"), func(c map[string]any) bool { return c["type"] == name && c["status"] == "True" })
}

// runsToCompletion reports whether an object is a pod that ends when its containers succeed.
func runsToCompletion(o *object) bool {
	policy := corev1.RestartPolicy(text(o, "spec", "restartPolicy"))
	return refOf(o).Kind == kindPod && (policy == corev1.RestartPolicyNever || policy == corev1.RestartPolicyOnFailure)
}

func hasFinished(o *object) bool {
	switch refOf(o).Kind {
	case kindPod:
		phase := corev1.PodPhase(text(o, "status", "phase"))
		return phase == corev1.PodSucceeded || phase == corev1.PodFailed
	case kindJob:
		return hasCondition(o, "Complete") || hasCondition(o, "Failed")
	}
	return false
}
