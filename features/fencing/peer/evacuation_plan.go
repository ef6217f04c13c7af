package peer

import (
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/sets"

	"github.com/tripod-cluster/tripod/api/fencing/podclass"
)

// workloads is what the API has bound or attached to one node.
type workloads struct {
	pods []*corev1.Pod
	// attached names the PersistentVolumes that are attached to the node.
	attached []string
	volumeOf podclass.VolumeLookup
}

// workloadsOn reads a node's workloads from the caches.
func (k *kubeAPI) workloadsOn(node string) workloads {
	// Listing a cache cannot fail.
	volumes, _ := k.volumes.Lister().List(labels.Everything())
	attachments, _ := k.attachments.Lister().List(labels.Everything())
	byClaim := map[types.NamespacedName]*corev1.PersistentVolume{}
	for _, pv := range volumes {
		if claim := pv.Spec.ClaimRef; claim != nil && pv.Status.Phase == corev1.VolumeBound {
			byClaim[types.NamespacedName{Namespace: claim.Namespace, Name: claim.Name}] = pv
		}
	}
	w := workloads{
		pods: k.podsByNode.Get(node),
		volumeOf: func(namespace, claim string) *corev1.PersistentVolume {
			return byClaim[types.NamespacedName{Namespace: namespace, Name: claim}]
		},
	}
	for _, a := range attachments {
		if pv := a.Spec.Source.PersistentVolumeName; pv != nil && a.Spec.NodeName == node {
			w.attached = append(w.attached, *pv)
		}
	}
	return w
}

// planEvacuation returns the record of a fenced node with the pods to delete and the volumes to release. It skips the
// pods in deleted, which the cache may still show.
func planEvacuation(r record, w workloads, deleted sets.Set[types.UID]) record {
	released, kept, unknownExempt := sets.New(r.ReleasedVolumes...), sets.New[string](), sets.New(r.Lease.Exempt...)
	r.Pods, r.Lease.Deleting = nil, nil
	unknownVolumes := false
	for _, pod := range w.pods {
		// A node knows a static pod by the UID in the annotation of its mirror pod.
		unknownExempt.Delete(string(pod.UID), pod.Annotations[corev1.MirrorPodAnnotationKey])
		if slices.Contains(r.Lease.Exempt, string(pod.UID)) || podclass.Classify(pod, w.volumeOf).Exempt {
			if !finished(pod) {
				kept.Insert(w.volumeNames(pod)...)
				unknownVolumes = unknownVolumes || w.hasUnknownVolume(pod)
			}
			continue
		}
		released.Insert(w.volumeNames(pod)...)
		if needsDeletion(pod) && !deleted.Has(pod.UID) {
			r.Pods = append(r.Pods, podRef{pod.Namespace, pod.Name, pod.UID})
			r.Lease.Deleting = append(r.Lease.Deleting, string(pod.UID))
		}
	}
	// An attached volume without a pod is unused, unless an exempt pod was force-deleted or its volumes are not known.
	if unknownExempt.Len() == 0 && !unknownVolumes {
		released.Insert(w.attached...)
	}
	r.ReleasedVolumes = sets.List(released.Difference(kept))
	return r
}

func (w workloads) volumeNames(pod *corev1.Pod) (names []string) {
	for i := range pod.Spec.Volumes {
		if pv := w.volumeOf(pod.Namespace, podclass.ClaimName(pod, &pod.Spec.Volumes[i])); pv != nil {
			names = append(names, pv.Name)
		}
	}
	return names
}

func (w workloads) hasUnknownVolume(pod *corev1.Pod) bool {
	return slices.ContainsFunc(pod.Spec.Volumes, func(v corev1.Volume) bool {
		claim := podclass.ClaimName(pod, &v)
		return claim != "" && w.volumeOf(pod.Namespace, claim) == nil
	})
}

// needsDeletion is false for a finished pod that is kept for its result, or that waits only for its finalizers.
func needsDeletion(pod *corev1.Pod) bool {
	switch {
	case !finished(pod):
		return true
	case pod.DeletionGracePeriodSeconds != nil:
		return *pod.DeletionGracePeriodSeconds > 0
	}
	return slices.ContainsFunc(pod.Status.Conditions, func(c corev1.PodCondition) bool { return c.Reason == deletionReason })
}

func finished(pod *corev1.Pod) bool {
	return pod.Status.Phase == corev1.PodSucceeded || pod.Status.Phase == corev1.PodFailed
}
