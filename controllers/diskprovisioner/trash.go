package diskprovisioner

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/container-storage-interface/spec/lib/go/csi"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/tripod-cluster/tripod/api/disks"
)

// classErasedAnnotation marks a PV whose StorageClass had disks.EraseAnnotation when the PV was created.
const classErasedAnnotation = disks.Driver + "/class-erases-on-delete"

// maxLastTrashed bounds the memory of controller.lastTrashed.
const maxLastTrashed = 10000

// removeVolume moves the volume of a PV to the trash, or erases it if the PV or its class asks for that.
func (c *controller) removeVolume(ctx context.Context, v *corev1.PersistentVolume, location string) error {
	if c.skipsTrash(v) {
		return c.nodeClient.Call(ctx, location, "DeleteVolume", &csi.DeleteVolumeRequest{VolumeId: v.Spec.CSI.VolumeHandle}, &csi.DeleteVolumeResponse{})
	}
	binding := BindingOf(v)
	err := c.nodeClient.Trash(location).MoveToTrash(ctx, v.Spec.CSI.VolumeHandle, binding)
	if err == nil {
		c.lastTrashed.Add(binding.Claim, disks.NameOf(v.Spec.CSI.VolumeHandle), disks.TrashRetention)
	}
	if status.Code(err) == codes.Unimplemented && location != cephLocation {
		return fmt.Errorf("node %s has no trash: the volume is kept until its noded is upgraded, or you run `kubectl annotate pv %s %s=true`",
			location, v.Name, disks.EraseAnnotation)
	}
	return err
}

// mentionTrashedVolume is for someone who has applied a manifest again after deleting it by accident.
func (c *controller) mentionTrashedVolume(claim *corev1.PersistentVolumeClaim) {
	if name, found := c.lastTrashed.Get(claim.Namespace + "/" + claim.Name); found && claim.Spec.DataSourceRef == nil {
		c.recordEvent(claim, corev1.EventTypeNormal, "EarlierVolumeInTrash", fmt.Sprintf("the new volume is empty. Volume %s of the earlier PVC "+
			"of this name was moved to the trash: if you need its data, run `controld volume undelete %s -n %s` on a peer", name, claim.Name, claim.Namespace))
	}
}

// BindingOf returns what the trash records of a PV.
func BindingOf(v *corev1.PersistentVolume) disks.Binding {
	binding := disks.Binding{PersistentVolume: v.Name, StorageClass: v.Spec.StorageClassName, MountOptions: v.Spec.MountOptions}
	binding.EraseOnDelete, binding.ClaimMetadata = v.Annotations[disks.EraseAnnotation], claimMetadataOf(v)
	if ref := v.Spec.ClaimRef; ref != nil {
		binding.Claim = ref.Namespace + "/" + ref.Name
	}
	for _, mode := range v.Spec.AccessModes {
		binding.AccessModes = append(binding.AccessModes, string(mode))
	}
	return binding
}

func (c *controller) skipsTrash(v *corev1.PersistentVolume) bool {
	if value, decided := v.Annotations[disks.EraseAnnotation]; decided {
		return value == "true"
	}
	if ref := v.Spec.ClaimRef; ref != nil && ref.UID == abandonedRestoreClaimUID {
		return true
	}
	class, err := c.classes.Get(v.Spec.StorageClassName)
	if err != nil { // A chart deletes its class together with its PVCs.
		return v.Annotations[classErasedAnnotation] == "true"
	}
	return class.Annotations[disks.EraseAnnotation] == "true"
}

// isEphemeral reports whether a PVC belongs to a generic ephemeral volume. Such volumes come and go so often that they
// would push the others out of the trash.
func isEphemeral(claim *corev1.PersistentVolumeClaim) bool {
	owner := metav1.GetControllerOf(claim)
	return owner != nil && owner.APIVersion == "v1" && owner.Kind == "Pod" && strings.HasPrefix(claim.Name, owner.Name+"-")
}

// IsWanted reports whether a PV needs its volume.
func IsWanted(v *corev1.PersistentVolume) bool {
	isBound := v.Status.Phase == corev1.VolumeBound
	return isOwnVolume(v) && (v.DeletionTimestamp == nil || isBound) && decideVolumeAction(v) != volumeDelete
}

// undeleteWantedVolumes takes the volumes that have a PV out of the trash. A restore of the cluster brings such PVs back,
// and a user may rescue a PV at the moment of its deletion.
func (c *controller) undeleteWantedVolumes(ctx context.Context, location string, existing []disks.VolumeInfo) error {
	exists := map[string]bool{}
	for _, v := range existing {
		exists[v.Handle] = true
	}
	var errs []error
	for _, cached := range c.volumesByNode.Get(location) {
		if exists[cached.Spec.CSI.VolumeHandle] || !IsWanted(cached) {
			continue
		}
		v, err := c.client.CoreV1().PersistentVolumes().Get(ctx, cached.Name, metav1.GetOptions{})
		if apierrors.IsNotFound(err) || err == nil && (v.UID != cached.UID || !IsWanted(v)) {
			continue
		}
		if err != nil {
			return fmt.Errorf("read volume %s: %w", cached.Name, err)
		}
		errs = append(errs, c.undeleteVolume(ctx, v, location))
	}
	return errors.Join(errs...)
}

// deletePVUnlessRescued deletes the PV of a volume that is now in the trash, unless it has changed meanwhile so that it needs
// the volume.
func (c *controller) deletePVUnlessRescued(ctx context.Context, v *corev1.PersistentVolume, location string) error {
	api := c.client.CoreV1().PersistentVolumes()
	current, err := api.Get(ctx, v.Name, metav1.GetOptions{})
	if apierrors.IsNotFound(err) || err == nil && current.UID != v.UID {
		return nil
	}
	if err != nil {
		return fmt.Errorf("read volume %s: %w", v.Name, err)
	}
	if IsWanted(current) {
		return c.undeleteVolume(ctx, current, location)
	}
	if current.DeletionTimestamp == nil {
		unchanged := &metav1.Preconditions{UID: &current.UID, ResourceVersion: &current.ResourceVersion}
		if err := api.Delete(ctx, v.Name, metav1.DeleteOptions{Preconditions: unchanged}); err != nil && !apierrors.IsNotFound(err) {
			return fmt.Errorf("delete volume %s: %w", v.Name, err)
		}
	}
	return c.removeFinalizer(ctx, v)
}

func (c *controller) undeleteVolume(ctx context.Context, v *corev1.PersistentVolume, location string) error {
	ctx, cancel := context.WithTimeout(ctx, nodeRequestTimeout)
	defer cancel()
	err := c.nodeClient.Trash(location).Undelete(ctx, v.Spec.CSI.VolumeHandle)
	if status.Code(err) == codes.ResourceExhausted {
		c.events.Record(v, corev1.EventTypeWarning, "VolumeInTrash", errorMessage(err))
	}
	if err != nil && !isDriverRefusal(err) { // The node and `controld why` report a volume that is missing.
		return fmt.Errorf("take volume %s out of the trash on %s: %w", v.Name, describeLocation(location), err)
	}
	return nil
}

// Location returns the node of a PV's volume, disks.CephLocation, or "" for the PV of another driver.
func Location(v *corev1.PersistentVolume) string {
	if !isOwnVolume(v) {
		return ""
	}
	return nodeNameForPV(v)
}

// UndeletedPV builds the PV of a volume from the trash, which only a PVC of the given name can bind.
func UndeletedPV(location string, v disks.TrashedVolume, namespace, claim string) *corev1.PersistentVolume {
	mode := corev1.PersistentVolumeFilesystem
	if v.FSType == "" {
		mode = corev1.PersistentVolumeBlock
	}
	a := claimState{
		claim: &corev1.PersistentVolumeClaim{
			ObjectMeta: metav1.ObjectMeta{Namespace: namespace, Name: claim},
			Spec:       corev1.PersistentVolumeClaimSpec{VolumeMode: &mode},
		},
		class: &storagev1.StorageClass{ObjectMeta: metav1.ObjectMeta{Name: v.StorageClass}, MountOptions: v.MountOptions},
	}
	for _, mode := range v.AccessModes {
		a.claim.Spec.AccessModes = append(a.claim.Spec.AccessModes, corev1.PersistentVolumeAccessMode(mode))
	}
	if len(v.AccessModes) == 0 {
		a.claim.Spec.AccessModes = []corev1.PersistentVolumeAccessMode{corev1.ReadWriteOnce}
	}
	pv := persistentVolume(a, location, &csi.Volume{VolumeId: v.Handle, CapacityBytes: v.Size})
	pv.Finalizers = nil                 // The PV gets its finalizer when it is bound. Until then, deleting it leaves the volume alone.
	if v.Claim == namespace+"/"+claim { // Under another name, a selector or a chart would mistake the PVC for the original.
		setClaimMetadata(pv, v.ClaimMetadata)
	}
	if v.EraseOnDelete != "" {
		pv.Annotations[disks.EraseAnnotation] = "false" // Only a value other than true lets a volume reach the trash.
	}
	names := []string{v.PersistentVolume, disks.NameOf(v.Handle), fmt.Sprintf("undeleted-%x", sha256.Sum256([]byte(location+"/"+v.Handle)))[:42]}
	pv.Name = names[slices.IndexFunc(names, func(name string) bool { return len(validation.IsDNS1123Subdomain(name)) == 0 })]
	return pv
}
