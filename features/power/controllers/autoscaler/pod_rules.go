package autoscaler

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	corehelpers "k8s.io/component-helpers/scheduling/corev1"

	"github.com/tripod-cluster/tripod/controllers/runtime/podstate"
)

// The annotations of upstream's cluster-autoscaler.
const (
	annotationPrefix            = "cluster-autoscaler.kubernetes.io/"
	scaleDownDisabledAnnotation = annotationPrefix + "scale-down-disabled"
	safeToEvictAnnotation       = annotationPrefix + "safe-to-evict"
	safeVolumesAnnotation       = annotationPrefix + "safe-to-evict-local-volumes"
	daemonPodAnnotation         = annotationPrefix + "daemonset-pod"
	daemonEvictionAnnotation    = annotationPrefix + "enable-ds-eviction"
	scaleUpDelayAnnotation      = annotationPrefix + "pod-scale-up-delay"
	lastUpdatedAnnotation       = annotationPrefix + "last-updated"
)

// systemPodProtection is the age until which a kube-system pod without a disruption budget blocks a scale-down.
const systemPodProtection = time.Hour

func podName(pod *corev1.Pod) string { return pod.Namespace + "/" + pod.Name }

func comparePodNames(a, b *corev1.Pod) int {
	return cmp.Or(cmp.Compare(a.Namespace, b.Namespace), cmp.Compare(a.Name, b.Name))
}

func ownerKind(pod *corev1.Pod) string {
	if owner := metav1.GetControllerOfNoCopy(pod); owner != nil {
		return owner.Kind
	}
	return ""
}

func isMirrorPod(pod *corev1.Pod) bool {
	return metav1.HasAnnotation(pod.ObjectMeta, corev1.MirrorPodAnnotationKey)
}

// belongsToNode reports whether a pod needs no replacement when its node is off.
func belongsToNode(pod *corev1.Pod) bool {
	return isMirrorPod(pod) || ownerKind(pod) == "DaemonSet" || pod.Annotations[daemonPodAnnotation] == "true"
}

func (p *planner) isExpendable(pod *corev1.Pod) bool {
	return corehelpers.PodPriority(pod) < p.settings.expendableCutoff
}

// podsToMove returns the pods of a host that need a place elsewhere. They may be partial.
func (p *planner) podsToMove(h *hostPlan) []*corev1.Pod {
	return slices.DeleteFunc(slices.Clone(h.pods), func(pod *corev1.Pod) bool {
		return belongsToNode(pod) || !podstate.Active(pod) || p.isExpendable(pod)
	})
}

// evictionBlocker says why a pod must not be evicted, as a predicate of the pod, or returns "". It needs the whole pod,
// because a row lacks the emptyDir volumes.
func (p *planner) evictionBlocker(pod *corev1.Pod) string {
	switch safe, kind := pod.Annotations[safeToEvictAnnotation], ownerKind(pod); {
	case p.settings.skipCustomOwners && !p.ownerExists(pod):
		return "belongs to a " + kind + " that no longer exists"
	case safe == "true":
		return ""
	case safe != "": // A misspelled "false" must protect the pod too.
		return "has the annotation " + safeToEvictAnnotation + "=" + fmt.Sprintf("%.40s", safe)
	case kind == "":
		return "has no controller"
	case p.settings.skipCustomOwners && !slices.Contains([]string{"ReplicaSet", "ReplicationController", "StatefulSet", "Job"}, kind):
		return "has a custom controller (" + kind + ")"
	case p.settings.skipSystemPods && pod.Namespace == metav1.NamespaceSystem && len(p.remaining.matching(pod)) == 0 &&
		p.since(pod.CreationTimestamp.Time) <= systemPodProtection:
		return "is a system pod that has no disruption budget and is less than an hour old"
	}
	disposable := strings.Fields(strings.ReplaceAll(pod.Annotations[safeVolumesAnnotation], ",", " "))
	for _, volume := range pod.Spec.Volumes {
		onDisk := volume.HostPath != nil || volume.EmptyDir != nil && volume.EmptyDir.Medium != corev1.StorageMediumMemory
		if p.settings.skipLocalStorage && onDisk && !slices.Contains(disposable, volume.Name) {
			return "has local storage (volume " + volume.Name + ")"
		}
	}
	return ""
}
