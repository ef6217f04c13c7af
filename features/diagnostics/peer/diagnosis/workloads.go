package diagnosis

import (
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/internal/kube/podtable"
)

const (
	oomReason      = "OOMKilled"
	minOOMRestarts = 2
	// oomRecoveryTime is how long a container must run to count as recovered. Its restart backoff is reset after as long.
	oomRecoveryTime = 10 * time.Minute
)

var imageErrorReasons = []string{"ErrImagePull", "ImagePullBackOff", "ErrImageNeverPull", "InvalidImageName"}

func (a *API) checkWorkloads() []health.Result {
	if a == nil {
		return skipOn("", apiNotStarted, health.CheckWorkloads)
	}
	pods, _ := podtable.NewLister(a.Informers.Core().V1().Pods().Informer()).List(labels.Everything()) // Listing a cache cannot fail.
	results := health.CheckWorkloads.FromWarnings(workloadWarnings(pods, time.Now()))
	for _, note := range StuckPodNotes(pods, time.Now()) {
		results = append(results, health.CheckWorkloads.Found(note))
	}
	return results
}

// workloadWarnings returns one warning for each unavailable image, and one for each container of a workload that keeps
// running out of memory.
func workloadWarnings(pods []*podtable.Row, now time.Time) (warnings []health.Warning) {
	type key struct {
		code    health.Code
		subject string
	}
	examples, affectedPods := map[key]health.Warning{}, map[key][]string{}
	for _, row := range pods {
		if row.DeletionTimestamp != nil || row.Terminal() || row.Ready() && !row.MayContain(oomReason) {
			continue
		}
		pod := row.Pod()
		for _, status := range slices.Concat(pod.Status.InitContainerStatuses, pod.Status.ContainerStatuses) {
			if w, found := containerWarning(pod, status, now); found {
				k := key{w.Code, w.Subject}
				examples[k], affectedPods[k] = w, append(affectedPods[k], pod.Namespace+"/"+pod.Name)
			}
		}
	}
	for k, w := range examples {
		w.Message += " (pods: " + listNames(affectedPods[k]) + ")"
		warnings = append(warnings, w)
	}
	return warnings
}

func containerWarning(pod *corev1.Pod, status corev1.ContainerStatus, now time.Time) (_ health.Warning, found bool) {
	if waiting := status.State.Waiting; waiting != nil && slices.Contains(imageErrorReasons, waiting.Reason) {
		image := health.Truncate(containerSpec(pod, status.Name).Image, maxTextBytes)
		return health.Newf(health.ImageUnavailable, "", "the image %s is not available: %s", image, health.Truncate(waiting.Message, maxTextBytes)).WithSubject(image), true
	}
	if !isOOMLoop(status, now) {
		return health.Warning{}, false
	}
	workload, limit := pod.Name, "no memory limit of its own"
	if owner := metav1.GetControllerOfNoCopy(pod); owner != nil && owner.Kind != "Node" {
		workload = health.Truncate(owner.Name, maxTextBytes)
	}
	if memory, set := containerSpec(pod, status.Name).Resources.Limits[corev1.ResourceMemory]; set {
		limit = "a memory limit of " + memory.String()
	}
	return health.Newf(health.OOMLoop, "", "the container %s has restarted %d times, and was last killed for lack of memory; it has %s", status.Name, status.RestartCount, limit).
		WithSubject(pod.Namespace + "/" + workload + "/" + status.Name), true
}

func isOOMLoop(status corev1.ContainerStatus, now time.Time) bool {
	last := status.State.Terminated
	if last == nil {
		last = status.LastTerminationState.Terminated
	}
	return status.RestartCount >= minOOMRestarts && last != nil && last.Reason == oomReason &&
		(status.State.Running == nil || now.Sub(status.State.Running.StartedAt.Time) < oomRecoveryTime)
}

func containerSpec(pod *corev1.Pod, name string) corev1.Container {
	for _, container := range slices.Concat(pod.Spec.InitContainers, pod.Spec.Containers) {
		if container.Name == name {
			return container
		}
	}
	return corev1.Container{}
}
