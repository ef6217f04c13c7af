package peer

import (
	"cmp"
	"context"
	"slices"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/tripod-cluster/tripod/features/console/consoleapi"
	"github.com/tripod-cluster/tripod/internal/kube/podtable"
)

func (b *builder) summaryOfPods(ctx context.Context) podSummary {
	if b.summarizePods == nil {
		return podSummary{}
	}
	if summary := b.podSummary.get(ctx, none{}); b.known("the pods", summary.err) {
		return summary.value
	}
	return podSummary{}
}

func hasListedController(pod *podtable.Row) bool {
	owner := metav1.GetControllerOfNoCopy(pod)
	switch {
	case owner == nil:
		return false
	case owner.Kind == "ReplicaSet":
		return pod.Labels[appsv1.DefaultDeploymentUniqueLabelKey] != ""
	case owner.Kind == "Job":
		return owner.APIVersion == "batch/v1"
	}
	return owner.APIVersion == "apps/v1"
}

func podAsWorkload(pod *podtable.Row) *workload {
	w := newWorkload("Pod", pod, nil)
	w.State, w.Level = podState(pod)
	if w.Desired = 1; pod.Ready() || pod.Phase == corev1.PodSucceeded {
		w.Ready = 1
	}
	return w
}

// podState does not decode the pod.
func podState(pod *podtable.Row) (string, consoleapi.Level) {
	switch {
	case pod.DeletionTimestamp != nil:
		return "Terminating", consoleapi.LevelInfo
	case pod.Phase == corev1.PodSucceeded:
		return "Completed", consoleapi.LevelOK
	case pod.Phase == corev1.PodFailed:
		return stateFailed, consoleapi.LevelWarning
	case pod.Ready():
		return "Running", consoleapi.LevelOK
	case pod.Phase == corev1.PodRunning:
		return "Not ready", consoleapi.LevelWarning
	}
	return "Pending", consoleapi.LevelWarning
}

// podRows sorts pods. It decodes only those with a problem among the ones that it keeps.
func (b *builder) podRows(pods []*podtable.Row) (rows []consoleapi.Pod, more int) {
	slices.SortFunc(pods, func(x, y *podtable.Row) int {
		return cmp.Or(cmp.Compare(x.Namespace, y.Namespace), cmp.Compare(x.Name, y.Name))
	})
	pods, more = keepWorst(pods, maxPods, func(pod *podtable.Row) consoleapi.Level {
		_, level := podState(pod)
		return level
	})
	for _, pod := range pods {
		row := consoleapi.Pod{Namespace: pod.Namespace, Name: pod.Name, Created: pod.CreationTimestamp.UTC()}
		if b.site {
			row.Node = pod.NodeName
		}
		if row.State, row.Level = podState(pod); isProblem(row.Level) {
			row.State = cmp.Or(pod.Template.Status.Reason, containerProblem(pod.Pod()), row.State)
		}
		for _, c := range slices.Concat(pod.Template.Status.InitContainerStatuses, pod.Template.Status.ContainerStatuses) {
			row.Restarts += int(c.RestartCount)
		}
		rows = append(rows, row)
	}
	return rows, more
}

// containerProblem returns the reason why the first container that does not run waits or has failed, or "".
func containerProblem(pod *corev1.Pod) string {
	for _, c := range slices.Concat(pod.Status.InitContainerStatuses, pod.Status.ContainerStatuses) {
		if waiting := c.State.Waiting; waiting != nil {
			return waiting.Reason
		}
		if ended := c.State.Terminated; ended != nil && ended.ExitCode != 0 {
			return ended.Reason
		}
	}
	return ""
}
