package podholds

import (
	"slices"
	"strconv"
	"strings"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/utils/ptr"

	"github.com/tripod-cluster/tripod/api/restorehold"
)

// remainingHolds returns the part of a namespace's holds that its pods still need.
func remainingHolds(holds []restorehold.Hold, pods []corev1.Pod) (remaining []restorehold.Hold) {
	for _, h := range holds {
		if !h.IsVersionHold() {
			h.Volumes = slices.DeleteFunc(slices.Clone(h.Volumes), func(volume string) bool { return !hasStoppingWriter(pods, volume) })
		} else if isBackAtNewerVersion(h, pods) {
			continue
		}
		remaining = append(remaining, h)
	}
	return restorehold.Merge(remaining)
}

func hasStoppingWriter(pods []corev1.Pod, volume string) bool {
	return slices.ContainsFunc(pods, func(pod corev1.Pod) bool {
		return pod.Labels[restorehold.StoppingLabel] != "" && pod.DeletionTimestamp != nil && restorehold.WritesTo(&pod.Spec, volume)
	})
}

// isBackAtNewerVersion reports whether a pod that was created after the restore runs a newer image on one of the
// volumes, and no outdated pod is left. A later downgrade is then the operator's own decision.
func isBackAtNewerVersion(h restorehold.Hold, pods []corev1.Pod) bool {
	newer := restorehold.Hold{Volumes: h.Volumes, Outdated: h.Newer}
	return !slices.ContainsFunc(pods, func(pod corev1.Pod) bool { return restorehold.IsGated(&pod) && len(h.Matches(&pod.Spec)) > 0 }) &&
		slices.ContainsFunc(pods, func(pod corev1.Pod) bool {
			return pod.CreationTimestamp.After(h.Since.Time) && pod.Labels[appsv1.DefaultDeploymentUniqueLabelKey]+pod.Labels[appsv1.ControllerRevisionHashLabelKey] != "" &&
				pod.DeletionTimestamp == nil && pod.Status.Phase == corev1.PodRunning && len(newer.Matches(&pod.Spec)) > 0
		})
}

// isSuperseded reports whether a StatefulSet would create one of its pods from a newer template. It does not replace
// a pod that has never become ready.
func isSuperseded(pod *corev1.Pod, set *appsv1.StatefulSet) bool {
	ordinal, err := strconv.Atoi(strings.TrimPrefix(pod.Name, set.Name+"-"))
	if set.Spec.Ordinals != nil {
		ordinal -= int(set.Spec.Ordinals.Start)
	}
	update := set.Spec.UpdateStrategy.RollingUpdate
	isBelowPartition := update != nil && ordinal < int(ptr.Deref(update.Partition, 0))
	return err == nil && !isBelowPartition && set.Status.ObservedGeneration >= set.Generation &&
		pod.Labels[appsv1.ControllerRevisionHashLabelKey] != set.Status.UpdateRevision
}
