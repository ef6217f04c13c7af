package simulation

import (
	"fmt"
	"slices"

	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	v1 "k8s.io/api/core/v1"
	resourcev1 "k8s.io/api/resource/v1"
	storagev1 "k8s.io/api/storage/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/component-helpers/scheduling/corev1/nodeaffinity"
	"k8s.io/component-helpers/storage/volume"

	"github.com/tripod-cluster/tripod/api/autoscaling"
	"github.com/tripod-cluster/tripod/scheduling/cluster"
)

// replacementSuffix is not valid in an object's name, so simulated objects cannot collide with real ones.
const replacementSuffix = "+"

// ReplacementUID returns the UID of the pod that PlaceReplacement creates for a pod.
func ReplacementUID(pod *v1.Pod) types.UID { return pod.UID + replacementSuffix }

// PlaceReplacement schedules the pod that a controller would create instead of a bound pod. The caller removes the
// original first, unless it would remain as a terminating pod. If the replacement gets no node, nothing changes.
func (s *Simulation) PlaceReplacement(original *v1.Pod, options Options) Placement {
	if tied, ok := s.TiedToNode(original); ok {
		return tied
	}
	before := s.Checkpoint()
	placement := s.place(s.newReplacement(original), options)
	if placement.Node != "" && !outOfUse(s.Node(placement.Node)) {
		return placement
	}
	s.Revert(before)
	if placement.Node != "" {
		return Placement{Reason: ToleratesTaints, Message: fmt.Sprintf("its replacement tolerates the taints of the unavailable node %s and would be scheduled there", placement.Node)}
	}
	return placement
}

// TiedToNode reports whether a pod's template or volumes rule out every other node, and returns the explanation.
func (s *Simulation) TiedToNode(pod *v1.Pod) (Placement, bool) {
	if template := podTemplate(s.ControllerOf(pod)); template != nil && template.Spec.NodeName != "" {
		return Placement{Reason: Pinned, Message: "its pod template sets nodeName to " + template.Spec.NodeName}, true
	}
	if claim := s.localClaim(pod); claim != "" {
		return Placement{Reason: LocalVolume, Message: fmt.Sprintf("the volume of PVC %s is available only on %s", claim, pod.Spec.NodeName)}, true
	}
	return Placement{}, false
}

func podTemplate(controller metav1.Object) *v1.PodTemplateSpec {
	switch c := controller.(type) {
	case *appsv1.ReplicaSet:
		return &c.Spec.Template
	case *appsv1.StatefulSet:
		return &c.Spec.Template
	case *batchv1.Job:
		return &c.Spec.Template
	case *v1.ReplicationController:
		return c.Spec.Template
	}
	return nil
}

func (s *Simulation) reachableElsewhere(pv *v1.PersistentVolume, node string) bool {
	selector := nodeaffinity.NewLazyErrorNodeSelector(pv.Spec.NodeAffinity.Required)
	return slices.ContainsFunc(s.cluster.Nodes(), func(other *cluster.Node) bool {
		matches, _ := selector.Match(other.Node) // An invalid term matches no node.
		return matches && other.Name != node
	})
}

func outOfUse(node *v1.Node) bool {
	return node.Spec.Unschedulable || slices.ContainsFunc(node.Spec.Taints, func(t v1.Taint) bool {
		return t.Key == v1.TaintNodeUnreachable || t.Key == v1.TaintNodeOutOfService || t.Key == autoscaling.DrainingTaint
	})
}

// BoundVolume returns the PersistentVolume of a PVC, or nil.
func (s *Simulation) BoundVolume(namespace, claim string) *v1.PersistentVolume {
	if pvc := s.objects.Claim(namespace, claim); pvc != nil && pvc.Spec.VolumeName != "" {
		return s.objects.Volume(pvc.Spec.VolumeName)
	}
	return nil
}

// localClaim returns the name of a PVC that ties a pod to its node, or "".
func (s *Simulation) localClaim(pod *v1.Pod) string {
	for _, v := range pod.Spec.Volumes {
		if source := v.PersistentVolumeClaim; source != nil {
			if pv := s.BoundVolume(pod.Namespace, source.ClaimName); pv != nil && pv.Spec.NodeAffinity != nil && pv.Spec.NodeAffinity.Required != nil && !s.reachableElsewhere(pv, pod.Spec.NodeName) {
				return source.ClaimName
			}
		}
	}
	return ""
}

// newReplacement copies the pod and not its template, because the pod includes the changes that admission made.
func (s *Simulation) newReplacement(original *v1.Pod) *v1.Pod {
	pod := &v1.Pod{ObjectMeta: original.ObjectMeta, Spec: original.Spec}
	pod.Name, pod.UID, pod.DeletionTimestamp = original.Name+replacementSuffix, ReplacementUID(original), nil
	pod.Spec.NodeName, pod.Spec.Volumes = "", nil
	for _, v := range original.Spec.Volumes {
		if v.Ephemeral == nil || s.createEphemeralClaim(original, pod, &v) {
			pod.Spec.Volumes = append(pod.Spec.Volumes, v)
		}
	}
	for _, generated := range original.Status.ResourceClaimStatuses {
		if generated.ResourceClaimName != nil {
			if old := s.objects.ResourceClaim(pod.Namespace, *generated.ResourceClaimName); old != nil {
				claim := &resourcev1.ResourceClaim{ObjectMeta: ownedBy(pod, old.Name+replacementSuffix), Spec: old.Spec}
				s.setResourceClaim(claim)
				generated.ResourceClaimName = &claim.Name
			}
		}
		pod.Status.ResourceClaimStatuses = append(pod.Status.ResourceClaimStatuses, generated)
	}
	return pod
}

// createEphemeralClaim creates the unbound PVC of a generic ephemeral volume. It returns false if the volume would be
// bound before scheduling, because the location of such a volume cannot be predicted.
func (s *Simulation) createEphemeralClaim(original, pod *v1.Pod, v *v1.Volume) bool {
	old := s.objects.Claim(original.Namespace, cluster.ClaimName(original, v))
	if old == nil {
		return false
	}
	class := s.objects.StorageClass(volume.GetPersistentVolumeClaimClass(old))
	if class == nil || class.VolumeBindingMode == nil || *class.VolumeBindingMode != storagev1.VolumeBindingWaitForFirstConsumer {
		return false
	}
	claim := &v1.PersistentVolumeClaim{ObjectMeta: ownedBy(pod, cluster.ClaimName(pod, v)), Spec: old.Spec}
	claim.Spec.VolumeName, claim.Spec.StorageClassName = "", &class.Name
	s.onRevert(setEntry(s.objects.pvcs, objectKey{claim.Namespace, claim.Name}, claim))
	return true
}

func ownedBy(pod *v1.Pod, name string) metav1.ObjectMeta {
	return metav1.ObjectMeta{
		Namespace: pod.Namespace, Name: name, UID: pod.UID + types.UID(name),
		OwnerReferences: []metav1.OwnerReference{*metav1.NewControllerRef(pod, v1.SchemeGroupVersion.WithKind("Pod"))},
	}
}
