package peer

import (
	"cmp"
	"context"
	"slices"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/tripod-cluster/tripod/features/console/consoleapi"
	"github.com/tripod-cluster/tripod/internal/kube/podtable"
)

// podSummary is the result of one pass over all pods.
type podSummary struct {
	countByNode map[string]int
	// standalone has the pods that belong to none of the listed controllers, in the order of compareWorkloads.
	standalone []*workload

	// version is Sources.podsVersion before the pass. settled is set if the previous pass saw the same one.
	version string
	settled bool
	made    time.Time
}

// maxPodSummaryAge bounds the effect of a cache that is far behind its version.
const maxPodSummaryAge = 10 * time.Second

// readPodSummary skips the pass while no pod changes.
func (s Sources) readPodSummary(_ context.Context, _ none, previous podSummary) (podSummary, error) {
	version := s.podsVersion()
	unchanged := version != "" && version == previous.version
	if unchanged && previous.settled && time.Since(previous.made) < maxPodSummaryAge {
		return previous, nil
	}
	rows, err := s.pods("", labels.Everything())
	if err != nil {
		return podSummary{}, err
	}
	summary := summarizePods(rows)
	summary.version, summary.settled, summary.made = version, unchanged, time.Now()
	return summary, nil
}

func summarizePods(pods []*podtable.Row) podSummary {
	s := podSummary{countByNode: map[string]int{}}
	for _, pod := range pods {
		if !pod.Terminal() {
			s.countByNode[pod.NodeName]++
		}
		if !hasListedController(pod) {
			s.standalone = append(s.standalone, podAsWorkload(pod))
		}
	}
	slices.SortFunc(s.standalone, compareWorkloads)
	return s
}

func (b *builder) summaryOfPods(ctx context.Context) podSummary {
	if b.pods == nil {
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
