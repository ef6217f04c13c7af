package restore

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	storagevolume "k8s.io/component-helpers/storage/volume"

	"github.com/tripod-cluster/tripod/api/cephapi"
	"github.com/tripod-cluster/tripod/api/disks"
)

var volumeResource = corev1.SchemeGroupVersion.WithResource("persistentvolumes")

// volumeName returns the PersistentVolume that a PVC names, and "" for any other object.
func volumeName(o *object) string {
	if refOf(o).Kind != kindClaim {
		return ""
	}
	return text(o, "spec", "volumeName")
}

// isOwnDriver reports whether a CSI driver is one of Tripod's, which support no VolumeAttributesClass.
func isOwnDriver(name string) bool { return name == disks.Driver || name == cephapi.Driver }

func (s *State) volumeNames() []string {
	var names []string
	for _, o := range s.objects {
		if name := volumeName(o); name != "" {
			names = append(names, name)
		}
	}
	return names
}

func checkVolume(p *planner, s *Step) {
	if s.Action != Create {
		return
	}
	s.planVolume(p.saved, p.live)
	switch spec := section(s.toCreate, "spec"); {
	case volumeName(s.toCreate) == "":
		s.allocation = allocatesFirstFree
	case s.toCreate.GetAnnotations()[corev1.BetaStorageClassAnnotation] != "":
	case s.volume != nil:
		spec["storageClassName"] = storagevolume.GetPersistentVolumeClass(s.volume)
	case spec["storageClassName"] == nil: // Admission would add the default class, which its volume does not have.
		spec["storageClassName"] = ""
	}
}

// planVolume decides which volume a deleted PVC gets. While the data may still exist, the PVC waits for its old volume,
// so that no application starts with an empty one.
func (s *Step) planVolume(saved, live *State) {
	name := volumeName(s.saved)
	was, is := saved.volumes[name], live.volumes[name]
	exists := is != nil && is.DeletionTimestamp == nil
	others := live.otherVolumesOf(s.Name, name)
	trashed := live.trashedVolumesOf(s.Name, was)
	switch {
	case exists && isFreeFor(is, saved.namespace, s.Name):
		s.isSavedVolume = live.hasWorkingTrash(is)
		s.bindTo(is, others)
	case !exists && len(trashed) > 0 && isVolumeOf(trashed[0], was):
		s.takeFromTrash(trashed, was, saved.namespace)
		s.warnOfOtherVolumes(others)
	case len(others) > 0: // The PVC got this volume after the snapshot.
		s.bindTo(others[0], others[1:])
		s.warnOfTrashedVolumes(trashed)
		if name != "" {
			s.warn("its volume in the snapshot, %s, is no longer available", name)
		}
	case !exists && live.unreadTrashOf(was) != "":
		s.Warning = fmt.Sprintf("its volume may be in the trash, but %s, so the PVC stays Pending: correct that and run "+
			"`controld volume undelete %s -n %s`, or delete this PVC and create a new one", live.unreadTrashOf(was), s.Name, saved.namespace)
		s.warnOfTrashedVolumes(trashed)
	case !exists && len(trashed) > 0:
		s.takeFromTrash(trashed, was, saved.namespace)
	case name == "" && restoreToken(s.saved) != "":
		s.Warning = "it was waiting for data from a backup set, and stays Pending: restore it with `controld backup restore --pvc`"
	case name == "":
		s.Note = "it had no volume at the time of the snapshot, and gets a new one"
	case exists:
		s.Warning = fmt.Sprintf("its volume %s now belongs to PVC %s/%s, so it stays Pending: release that volume, or delete this PVC and create a new one", name, is.Spec.ClaimRef.Namespace, is.Spec.ClaimRef.Name)
	case was != nil && was.Spec.PersistentVolumeReclaimPolicy == corev1.PersistentVolumeReclaimDelete:
		delete(section(s.toCreate, "spec"), "volumeName")
		if csi := was.Spec.CSI; csi != nil && isOwnDriver(csi.Driver) { // The class had no effect, and would prevent provisioning.
			s.noteLostAttributesClass()
			delete(section(s.toCreate, "spec"), "volumeAttributesClassName")
		}
		s.Warning = fmt.Sprintf("its volume %s was deleted, so it gets a new volume without the old data: "+
			"if a backup set has that, delete the PVC and its pods, and run `controld backup restore SET -n %s --pvc %s`",
			name, text(s.toCreate, "metadata", "namespace"), text(s.toCreate, "metadata", "name"))
		if source := text(s.toCreate, "spec", "dataSourceRef", "name"); source != "" {
			s.warn("the new volume is filled from the data source %s, and the PVC stays Pending while that is missing", source)
		}
	default:
		s.Warning = fmt.Sprintf("PersistentVolume %s is missing, but its data may still exist, so the PVC stays Pending: create that PersistentVolume again, or delete this PVC and create a new one", name)
	}
}

// noteLostAttributesClass is for a PVC that gets a new volume from one of Tripod's drivers.
func (s *Step) noteLostAttributesClass() {
	if name := text(s.saved, "spec", "volumeAttributesClassName"); name != "" {
		s.note("it loses the VolumeAttributesClass %s, which had no effect", name)
	}
}

// describeReplacedVolume returns the warning for an existing PVC that no longer uses the named volume. It suggests deleting
// the PVC only if a restore would then bind that volume.
func (s *State) describeReplacedVolume(claim, name string) string {
	prefix := "it no longer uses volume " + name
	switch volume := s.volumes[name]; {
	case volume == nil || volume.DeletionTimestamp != nil:
		return prefix + ", " + s.describeDeletedVolume(claim, name)
	case !isFreeFor(volume, s.namespace, claim):
		return fmt.Sprintf("%s, which now belongs to PVC %s/%s", prefix, volume.Spec.ClaimRef.Namespace, volume.Spec.ClaimRef.Name)
	}
	return prefix + ": to return to that volume, set the reclaim policy of the PVC's current volume to Retain, stop its pods, delete the PVC and run the restore again"
}

func (s *Step) bindTo(volume *corev1.PersistentVolume, others []*corev1.PersistentVolume) {
	s.volume, s.Note = volume, "it is bound to its old volume "+volume.Name
	section(s.toCreate, "spec")["volumeName"] = volume.Name
	if class := volume.Spec.VolumeAttributesClassName; class != nil { // The old class would make the driver modify the volume.
		section(s.toCreate, "spec")["volumeAttributesClassName"] = *class
	}
	if volume.Spec.PersistentVolumeReclaimPolicy == corev1.PersistentVolumeReclaimDelete && !s.isSavedVolume {
		s.warn("the deletion of that volume may already have begun: check that the PVC stays Bound and has its data")
	}
	s.warnOfOtherVolumes(others)
}

func (s *Step) warnOfOtherVolumes(others []*corev1.PersistentVolume) {
	for _, other := range others {
		s.warn("volume %s also belonged to this PVC: check which of them has the data that you need", other.Name)
	}
}

// otherVolumesOf returns the volumes that a PVC of the given name has claimed, except the named one, newest first.
func (s *State) otherVolumesOf(claim, except string) []*corev1.PersistentVolume {
	var found []*corev1.PersistentVolume
	for name, volume := range s.volumes {
		if name != except && volume.DeletionTimestamp == nil && volume.Spec.ClaimRef != nil && isFreeFor(volume, s.namespace, claim) {
			found = append(found, volume)
		}
	}
	slices.SortFunc(found, func(a, b *corev1.PersistentVolume) int {
		return cmp.Or(b.CreationTimestamp.Compare(a.CreationTimestamp.Time), cmp.Compare(a.Name, b.Name))
	})
	return found
}

// isFreeFor reports whether a volume is unclaimed, or was last claimed by a PVC of the given name.
func isFreeFor(volume *corev1.PersistentVolume, namespace, claim string) bool {
	ref := volume.Spec.ClaimRef
	return ref == nil || ref.Namespace == namespace && ref.Name == claim
}

// prepareVolume makes a step's volume ready for its PVC.
func (c *Cluster) prepareVolume(ctx context.Context, step *Step) error {
	if step.trashed != nil {
		return c.undelete(ctx, step)
	}
	return c.reserveVolume(ctx, step.volume, step.toCreate)
}

// reserveVolume replaces the volume's reference to the deleted PVC with one that has no UID. Only a PVC of that name can
// then bind the volume, and the volume is not reclaimed meanwhile.
func (c *Cluster) reserveVolume(ctx context.Context, planned *corev1.PersistentVolume, claim *object) error {
	volumes := c.Client.Resource(volumeResource)
	o, err := volumes.Get(ctx, planned.Name, metav1.GetOptions{})
	if err != nil {
		return err
	}
	volume, err := asVolume(o)
	if err != nil {
		return err
	}
	if volume.UID != planned.UID || volume.DeletionTimestamp != nil || !isFreeFor(volume, claim.GetNamespace(), claim.GetName()) {
		return fmt.Errorf("PersistentVolume %s: %w", volume.Name, errChangedMeanwhile)
	}
	ref := map[string]any{"apiVersion": "v1", "kind": kindClaim, "namespace": claim.GetNamespace(), "name": claim.GetName()}
	if err := unstructured.SetNestedMap(o.Object, ref, "spec", "claimRef"); err != nil {
		return err
	}
	_, err = volumes.Update(ctx, o, metav1.UpdateOptions{FieldManager: fieldManager})
	return err
}
