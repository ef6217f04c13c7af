package diskprovisioner

import (
	"context"
	"encoding/json"
	"maps"
	"strings"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/tripod-cluster/tripod/api/disks"
)

const (
	// claimMetadataAnnotation on a PV has the disks.ClaimMetadata of its PVC, which is gone when the volume goes to the trash.
	claimMetadataAnnotation = disks.Driver + "/claim-metadata"
	// maxClaimMetadataBytes keeps the records of the trash small.
	maxClaimMetadataBytes = 4 << 10
)

// encodeClaimMetadata returns the value of claimMetadataAnnotation, or "". It leaves out the annotations of Kubernetes and
// of this driver, which describe the old binding. If the rest is too large, it keeps only the labels.
func encodeClaimMetadata(m disks.ClaimMetadata) string {
	m.Annotations = maps.Clone(m.Annotations)
	maps.DeleteFunc(m.Annotations, func(key, _ string) bool {
		domain, _, _ := strings.Cut(key, "/")
		return strings.HasSuffix(domain, ".kubernetes.io") || domain == disks.Driver
	})
	for _, kept := range []disks.ClaimMetadata{m, {Labels: m.Labels}} {
		text, err := json.Marshal(kept)
		if err == nil && len(text) <= maxClaimMetadataBytes && len(kept.Labels)+len(kept.Annotations) > 0 {
			return string(text)
		}
	}
	return ""
}

func metadataOf(claim *corev1.PersistentVolumeClaim) disks.ClaimMetadata {
	return disks.ClaimMetadata{Labels: claim.Labels, Annotations: claim.Annotations}
}

func setClaimMetadata(v *corev1.PersistentVolume, m disks.ClaimMetadata) {
	delete(v.Annotations, claimMetadataAnnotation)
	if text := encodeClaimMetadata(m); text != "" {
		metav1.SetMetaDataAnnotation(&v.ObjectMeta, claimMetadataAnnotation, text)
	}
}

func claimMetadataOf(v *corev1.PersistentVolume) (m disks.ClaimMetadata) {
	if json.Unmarshal([]byte(v.Annotations[claimMetadataAnnotation]), &m) != nil {
		return disks.ClaimMetadata{}
	}
	return m
}

// lacksMetadataOf reports whether a PV belongs to a PVC, and does not have its current labels and annotations.
func lacksMetadataOf(v *corev1.PersistentVolume, claim *corev1.PersistentVolumeClaim) bool {
	ref := v.Spec.ClaimRef
	return isOwnVolume(v) && ref != nil && ref.UID == claim.UID && v.Annotations[claimMetadataAnnotation] != encodeClaimMetadata(metadataOf(claim))
}

// outdatedClaimOf returns the PVC whose metadata a PV lacks, or nil.
func (c *controller) outdatedClaimOf(v *corev1.PersistentVolume) *corev1.PersistentVolumeClaim {
	if v.Spec.ClaimRef == nil {
		return nil
	}
	claim, err := c.claims.PersistentVolumeClaims(v.Spec.ClaimRef.Namespace).Get(v.Spec.ClaimRef.Name)
	if err != nil || !lacksMetadataOf(v, claim) {
		return nil
	}
	return claim
}

// enqueueOutdatedVolume queues the PV of a PVC whose labels or annotations have changed.
func (c *controller) enqueueOutdatedVolume(claim *corev1.PersistentVolumeClaim) {
	if v, err := c.volumes.Get(claim.Spec.VolumeName); err == nil && lacksMetadataOf(v, claim) {
		c.queue.Add(v.Name)
	}
}

func (c *controller) updateClaimMetadata(ctx context.Context, v *corev1.PersistentVolume) error {
	claim := c.outdatedClaimOf(v)
	if claim == nil {
		return nil
	}
	next := v.DeepCopy()
	setClaimMetadata(next, metadataOf(claim))
	return c.updateVolume(ctx, next)
}
