package diagnosis

import (
	"maps"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/internal/kube/podtable"
)

// podStartTime is how long a pod may be pending without a known cause.
const podStartTime = 2 * time.Minute

// StuckPodNotes counts the pods that do not run, in one note for each cause. The notes quote no message of a workload.
func StuckPodNotes(pods []*podtable.Row, now time.Time) (notes []health.Warning) {
	byCause := map[string][]string{}
	for _, pod := range pods {
		if pod.Ready() || pod.Terminal() {
			continue
		}
		if cause := stuckCause(pod.Pod(), now); cause != "" {
			byCause[cause] = append(byCause[cause], pod.Namespace+"/"+pod.Name)
		}
	}
	for _, cause := range slices.Sorted(maps.Keys(byCause)) {
		names := byCause[cause]
		notes = append(notes, health.Newf(health.PodsNotRunning, "", "%s: %d of %d pods (%s)", cause, len(names), len(pods), listNames(names)).WithSubject(cause))
	}
	return notes
}

// startingPodsNote counts the pods that are not ready yet, and that StuckPodNotes leaves out.
func startingPodsNote(pods []*podtable.Row, now time.Time) []health.Warning {
	var names []string
	for _, pod := range pods {
		if !pod.Ready() && !pod.Terminal() && pod.DeletionTimestamp == nil && stuckCause(pod.Pod(), now) == "" {
			names = append(names, pod.Namespace+"/"+pod.Name)
		}
	}
	if len(names) == 0 {
		return nil
	}
	const cause = "starting or not ready"
	note := health.Newf(health.PodsNotRunning, "", "%s: %d of %d pods (%s)", cause, len(names), len(pods), listNames(names))
	return []health.Warning{note.WithSubject(cause)}
}

func stuckCause(pod *corev1.Pod, now time.Time) string {
	if pod.DeletionTimestamp != nil || len(pod.Spec.SchedulingGates) > 0 {
		return ""
	}
	if slices.ContainsFunc(pod.Status.Conditions, func(c corev1.PodCondition) bool {
		return c.Type == corev1.PodScheduled && c.Reason == corev1.PodReasonUnschedulable
	}) {
		return "unschedulable"
	}
	for _, status := range slices.Concat(pod.Status.InitContainerStatuses, pod.Status.ContainerStatuses) {
		switch waiting, ended := status.State.Waiting, status.State.Terminated; {
		case waiting != nil && waiting.Reason == "CrashLoopBackOff", ended != nil && ended.ExitCode != 0 && status.RestartCount > 0:
			return "crashing"
		case waiting == nil:
		case slices.Contains(imageErrorReasons, waiting.Reason):
			return "waiting for an image"
		case waiting.Reason == "CreateContainerConfigError", waiting.Reason == "CreateContainerError", waiting.Reason == "RunContainerError":
			return "unable to start a container"
		}
	}
	if pod.Status.Phase == corev1.PodPending && now.Sub(pod.CreationTimestamp.Time) > podStartTime {
		return "still pending"
	}
	return ""
}
