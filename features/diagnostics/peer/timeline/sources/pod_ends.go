package sources

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/tripod-cluster/tripod/features/diagnostics/peer/timeline"
	"github.com/tripod-cluster/tripod/internal/kube/podtable"
)

// The exit codes of a process that SIGKILL or SIGTERM has ended.
const exitKilled, exitTerminated = 137, 143

func podEntry(pod metav1.Object, kind timeline.Kind, warning bool, key, message string) timeline.Entry {
	return timeline.Entry{
		Kind: kind, Warning: warning, Object: "pod " + pod.GetNamespace() + "/" + pod.GetName(), Message: message,
		Namespace: pod.GetNamespace(), UID: string(pod.GetUID()), Workload: workloadOf(pod), Key: string(pod.GetUID()) + key,
		Created: pod.GetCreationTimestamp().UTC(),
	}
}

// workloadOf returns the pod's controller as KIND/NAME, or the Deployment of its ReplicaSet.
func workloadOf(pod metav1.Object) string {
	owner := metav1.GetControllerOfNoCopy(pod)
	if owner == nil {
		return ""
	}
	if name, found := strings.CutSuffix(owner.Name, "-"+pod.GetLabels()[appsv1.DefaultDeploymentUniqueLabelKey]); found && owner.Kind == "ReplicaSet" {
		return "deployment/" + name
	}
	return strings.ToLower(owner.Kind) + "/" + owner.Name
}

func deletionEntry(pod *podtable.Row) timeline.Entry {
	if pod.NodeName == "" {
		return podEntry(pod, timeline.KindDeletion, false, "", "The pod was deleted before it had a node")
	}
	return podEntry(pod, timeline.KindDeletion, false, "", "The pod was deleted from "+pod.NodeName)
}

// mayHaveNewExit decodes nothing. containerd gives a failed process the reason Error, StartError or OOMKilled. An exit
// with another reason is noticed when the container restarts or the pod fails.
func mayHaveNewExit(before, after *podtable.Row) bool {
	status := &after.Template.Status
	if len(status.ContainerStatuses)+len(status.InitContainerStatuses) == 0 {
		return false
	}
	if after.Phase == corev1.PodFailed || restarts(before.Template) != restarts(after.Template) {
		return true
	}
	// A ready pod has no failed container, but often has the word in a last state or in FallbackToLogsOnError.
	return !after.Ready() && after.MayContain("Error") || after.MayContain(oomReason)
}

func restarts(pod *corev1.Pod) (sum int32) {
	for _, statuses := range [][]corev1.ContainerStatus{pod.Status.InitContainerStatuses, pod.Status.ContainerStatuses} {
		for i := range statuses {
			sum += statuses[i].RestartCount
		}
	}
	return sum
}

// containerExit is the end of one run of a container with a code other than 0.
type containerExit struct {
	*corev1.ContainerStateTerminated
	container string
	restarts  int32 // before this run
	init      bool
}

// key stays the same when the exit moves from the container's state to its last state.
func (e containerExit) key() string {
	return fmt.Sprintf("/%s/%s/%d", e.container, e.ContainerID, e.FinishedAt.Unix())
}

func failedExits(pod *corev1.Pod) []containerExit {
	var exits []containerExit
	for list, statuses := range [][]corev1.ContainerStatus{pod.Status.InitContainerStatuses, pod.Status.ContainerStatuses} {
		for i := range statuses {
			s := &statuses[i]
			if last := s.LastTerminationState.Terminated; last != nil && last.ExitCode != 0 {
				restarts := s.RestartCount
				if s.State.Waiting == nil { // The count includes the run that followed.
					restarts = max(restarts-1, 0)
				}
				exits = append(exits, containerExit{last, s.Name, restarts, list == 0})
			}
			if end := s.State.Terminated; end != nil && end.ExitCode != 0 {
				exits = append(exits, containerExit{end, s.Name, s.RestartCount, list == 0})
			}
		}
	}
	return exits
}

// exitEntries returns the failed exits that are new in after. They lack the termination message, which can quote a Secret.
func exitEntries(before, after *corev1.Pod) []timeline.Entry {
	var entries []timeline.Entry
	known := failedExits(before)
	for _, exit := range failedExits(after) {
		if slices.ContainsFunc(known, func(e containerExit) bool { return e.key() == exit.key() }) || isPast(before, after, exit) {
			continue
		}
		stopped := exit.Reason != oomReason && wasAskedToStop(after, exit)
		if stopped && (exit.ExitCode == exitKilled || exit.ExitCode == exitTerminated) {
			continue
		}
		message := fmt.Sprintf("Container %s exited with code %d (%s) on %s, at restart count %d",
			exit.container, exit.ExitCode, cmp.Or(identifier(exit.Reason), "no reason"), after.Spec.NodeName, exit.restarts)
		if stopped { // Many programs answer SIGTERM with 1 or 2.
			message += ", while the pod was stopping"
		}
		entries = append(entries, podEntry(after, timeline.KindExit, !stopped, exit.key(), message))
	}
	return entries
}

// isPast reports whether a later run of the container was already known. When a pod stops during a backoff, the last exit
// moves back to the container's state, and the one before it returns as the last state.
func isPast(before, after *corev1.Pod, exit containerExit) bool {
	count := restartCount(before, exit.container)
	return before.UID == after.UID && exit.restarts < count && count == restartCount(after, exit.container)
}

func restartCount(pod *corev1.Pod, container string) int32 {
	for _, statuses := range [][]corev1.ContainerStatus{pod.Status.InitContainerStatuses, pod.Status.ContainerStatuses} {
		for i := range statuses {
			if statuses[i].Name == container {
				return statuses[i].RestartCount
			}
		}
	}
	return 0
}

// wasAskedToStop reports whether the pod is being deleted or evicted, or whether the exit is that of a sidecar whose pod
// has finished.
func wasAskedToStop(pod *corev1.Pod, exit containerExit) bool {
	if reason, _ := evictionReason(pod); reason != "" || pod.DeletionTimestamp != nil {
		return true
	}
	unfinished := func(s corev1.ContainerStatus) bool { return s.State.Terminated == nil }
	return exit.init && len(pod.Status.ContainerStatuses) > 0 && !slices.ContainsFunc(pod.Status.ContainerStatuses, unfinished)
}
