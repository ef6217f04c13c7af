package diskprovisioner

import (
	"context"
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/utils/ptr"
)

// requestedAttributesClass returns the VolumeAttributesClass to which a bound PVC asks to change, or "".
func requestedAttributesClass(claim *corev1.PersistentVolumeClaim) string {
	class := ptr.Deref(claim.Spec.VolumeAttributesClassName, "")
	if claim.Status.Phase != corev1.ClaimBound || class == ptr.Deref(claim.Status.CurrentVolumeAttributesClassName, "") {
		return ""
	}
	return class
}

// hasOutdatedModifyStatus reports whether the status of a PVC lacks the refusal of its request, or has one without a
// request.
func hasOutdatedModifyStatus(claim *corev1.PersistentVolumeClaim) bool {
	class, status := requestedAttributesClass(claim), claim.Status.ModifyVolumeStatus
	if class == "" {
		return status != nil
	}
	return status == nil || *status != infeasibleModification(class)
}

func infeasibleModification(class string) corev1.ModifyVolumeStatus {
	return corev1.ModifyVolumeStatus{TargetVolumeAttributesClassName: class, Status: corev1.PersistentVolumeClaimModifyVolumeInfeasible}
}

func noAttributesMessage(driver, class string) string {
	return fmt.Sprintf("volumes of %s have no attributes that the VolumeAttributesClass %s could set", driver, class)
}

func modificationRefusal(v *corev1.PersistentVolume, class string) string {
	return noAttributesMessage(v.Spec.CSI.Driver, class) + ". The volume is unchanged: revert the PVC's volumeAttributesClassName"
}

// refuseModification marks a change of the VolumeAttributesClass as infeasible, and removes the mark when the change is
// reverted. It does not wait for the class to exist, because no class could apply. It returns the current PVC.
func (c *controller) refuseModification(ctx context.Context, claim *corev1.PersistentVolumeClaim) (*corev1.PersistentVolumeClaim, error) {
	if !hasOutdatedModifyStatus(claim) {
		return claim, nil
	}
	v, err := c.volumes.Get(claim.Spec.VolumeName)
	if apierrors.IsNotFound(err) { // The PV's arrival in the cache queues the PVC again.
		return claim, nil
	}
	if err != nil || !isOwnVolume(v) {
		return claim, err
	}
	next := claim.DeepCopy()
	next.Status.ModifyVolumeStatus = nil
	next.Status.Conditions = slices.DeleteFunc(next.Status.Conditions, func(c corev1.PersistentVolumeClaimCondition) bool {
		return c.Type == corev1.PersistentVolumeClaimVolumeModifyVolumeError || c.Type == corev1.PersistentVolumeClaimVolumeModifyingVolume
	})
	class := requestedAttributesClass(claim)
	if class != "" {
		next.Status.ModifyVolumeStatus = new(infeasibleModification(class))
		next.Status.Conditions = append(next.Status.Conditions, corev1.PersistentVolumeClaimCondition{
			Type: corev1.PersistentVolumeClaimVolumeModifyVolumeError, Status: corev1.ConditionTrue,
			LastTransitionTime: metav1.NewTime(c.clock.Now()), Message: modificationRefusal(v, class),
		})
	}
	updated, err := c.client.CoreV1().PersistentVolumeClaims(claim.Namespace).UpdateStatus(ctx, next, metav1.UpdateOptions{})
	if err != nil {
		return claim, fmt.Errorf("write the modification status of PVC %s/%s: %w", claim.Namespace, claim.Name, err)
	}
	// The events have their own topic, so that the last warning of an expansion stays available to explain.
	const topic = "modification"
	if class == "" {
		c.events.RecordTopic(claim, topic, corev1.EventTypeNormal, "VolumeModifyCancelled", "The change of the VolumeAttributesClass was reverted")
	} else {
		c.events.RecordTopic(claim, topic, corev1.EventTypeWarning, "VolumeModifyFailed", modificationRefusal(v, class))
	}
	return updated, nil
}

// enqueueModifiedClaim queues the PVC of a volume if it has an unanswered request.
func (c *controller) enqueueModifiedClaim(v *corev1.PersistentVolume) {
	ref := v.Spec.ClaimRef
	if ref == nil || !isOwnVolume(v) {
		return
	}
	if claim, err := c.claims.PersistentVolumeClaims(ref.Namespace).Get(ref.Name); err == nil && hasOutdatedModifyStatus(claim) {
		c.queue.Add(claim.Namespace + "/" + claim.Name)
	}
}
