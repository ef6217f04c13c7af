// Package restoreclaim builds and recognizes the PVCs whose volumes are filled from a backup set.
package restoreclaim

import (
	"fmt"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/component-helpers/storage/volume"

	"github.com/tripod-cluster/tripod/api/sitebackup"
)

// MissingData is the token of a PVC whose data the set lacks. The PVC stays Pending until another set is restored into it.
const MissingData = "missing-from-backup"

// AttemptAnnotation holds a number that the provisioner appends to the name of a PVC's new volume.
const AttemptAnnotation = "disks.tripod.dev/attempt"

// VolumeName returns the name of the volume and the PV that the provisioner creates in a PVC's current attempt.
func VolumeName(claim metav1.Object) string {
	name := "pvc-" + string(claim.GetUID())
	if n := claim.GetAnnotations()[AttemptAnnotation]; n != "" {
		name += "-" + n
	}
	return name
}

// Restorer fills volumes for the provisioner. Its methods do not wait for a node or the destination.
type Restorer interface {
	// Find returns the record that permits the PVC to be filled, or an error that says why there is none.
	Find(*corev1.PersistentVolumeClaim) (sitebackup.Restore, error)
	// Fill starts to fill the PVC's new volume when an attempt is due, and reports whether its data is complete.
	Fill(*corev1.PersistentVolumeClaim, Volume) (complete bool)
}

// Volume is the new volume of a restore, and the node that fills it.
type Volume struct {
	Driver, Node, Handle string
	Bytes                int64
}

// Token returns the token of the restore that a PVC refers to, or "". A PVC keeps it after it is bound.
func Token(claim *corev1.PersistentVolumeClaim) string {
	ref := claim.Spec.DataSourceRef
	if ref == nil || ref.APIGroup == nil || *ref.APIGroup != sitebackup.SourceGroup || ref.Kind != sitebackup.SourceKind {
		return ""
	}
	return ref.Name
}

// MayBind is false if the PVC waits for a restore and the PV was not provisioned for it, and so has other data.
func MayBind(claim *corev1.PersistentVolumeClaim, pv *corev1.PersistentVolume) bool {
	return Token(claim) == "" || pv.Spec.ClaimRef != nil && pv.Spec.ClaimRef.UID == claim.UID
}

// Unbind makes a PVC request a new volume from one of Tripod's drivers. It removes the reference to an earlier restore,
// and the VolumeAttributesClass, with which these drivers provision nothing.
func Unbind(claim *corev1.PersistentVolumeClaim) {
	if Token(claim) != "" {
		claim.Spec.DataSource, claim.Spec.DataSourceRef = nil, nil
	}
	if class := claim.Spec.StorageClassName; class != nil && *class == "" { // Only a StorageClass provides new volumes.
		claim.Spec.StorageClassName = nil
	}
	claim.Spec.VolumeName, claim.Spec.Selector, claim.Spec.VolumeAttributesClassName = "", nil, nil
	claim.Status = corev1.PersistentVolumeClaimStatus{Phase: corev1.ClaimPending}
	for _, key := range []string{volume.AnnBindCompleted, volume.AnnBoundByController, volume.AnnSelectedNode} {
		delete(claim.Annotations, key)
	}
}

// SetSource makes a PVC wait for the restore with the given token. If node is empty, the scheduler selects one. The
// requested size is unchanged, because the API would refuse the PVC's original manifest after an increase.
func SetSource(claim *corev1.PersistentVolumeClaim, token, node string) {
	Unbind(claim)
	group := sitebackup.SourceGroup
	claim.Spec.DataSource = &corev1.TypedLocalObjectReference{APIGroup: &group, Kind: sitebackup.SourceKind, Name: token}
	claim.Spec.DataSourceRef = &corev1.TypedObjectReference{APIGroup: &group, Kind: sitebackup.SourceKind, Name: token}
	if node != "" {
		metav1.SetMetaDataAnnotation(&claim.ObjectMeta, volume.AnnSelectedNode, node)
	}
}

// VolumeOf returns the set's entry for the PVC with the given UID. Its Outcome is empty if there is none.
func VolumeOf(set sitebackup.Set, uid string) sitebackup.Volume {
	for _, v := range set.Volumes {
		if v.UID == uid {
			return v
		}
	}
	return sitebackup.Volume{}
}

// SavedVolume returns the set's entry for the named PVC, or an error if the set lacks its data.
func SavedVolume(set sitebackup.Set, claim sitebackup.Claim) (sitebackup.Volume, error) {
	for _, v := range set.Volumes {
		if v.Claim != claim {
			continue
		}
		if v.Outcome != sitebackup.Saved {
			return v, fmt.Errorf("set %s has no data for PVC %s (%s): choose another set from `controld backup list`", set.ID, claim.Key(), v.Outcome)
		}
		return v, nil
	}
	return sitebackup.Volume{}, fmt.Errorf("set %[1]s has no PVC %[2]q: `controld backup list %[1]s` shows its volumes", set.ID, claim.Key())
}

// CheckTarget returns an error unless an existing PVC still waits for a restore, and has the source's volume mode.
func CheckTarget(claim *corev1.PersistentVolumeClaim, source sitebackup.Volume) error {
	if Token(claim) == "" || claim.Spec.VolumeName != "" || claim.DeletionTimestamp != nil {
		return fmt.Errorf("PVC %s/%s already exists, and a restore never overwrites data: name a new PVC with --to, or scale its workload to zero and delete it", claim.Namespace, claim.Name)
	}
	if mode := claim.Spec.VolumeMode; source.Block != (mode != nil && *mode == corev1.PersistentVolumeBlock) {
		return fmt.Errorf("PVC %s/%s has another volume mode than the backup: delete it, and run the restore again", claim.Namespace, claim.Name)
	}
	return nil
}
