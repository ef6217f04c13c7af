package diskprovisioner

import (
	"context"
	"fmt"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/utils/ptr"

	"github.com/tripod-cluster/tripod/disks"
)

// errMissing says that what a volume is to be a copy of cannot be copied yet.
type errMissing string

func (e errMissing) Error() string { return string(e) }

func missing(format string, args ...any) error { return errMissing(fmt.Sprintf(format, args...)) }

// sourceOf returns what a claim's volume is to be a copy of, or nil. Both fields of a claim
// name the same, where the older one can name it.
func sourceOf(claim *corev1.PersistentVolumeClaim) *corev1.TypedObjectReference {
	if ref := claim.Spec.DataSourceRef; ref != nil {
		return ref
	}
	if ref := claim.Spec.DataSource; ref != nil {
		return &corev1.TypedObjectReference{APIGroup: ref.APIGroup, Kind: ref.Kind, Name: ref.Name}
	}
	return nil
}

// populated reports whether somebody else fills the claim's volume, and asks for an empty
// one by a claim of his own.
func populated(claim *corev1.PersistentVolumeClaim) bool {
	ref := sourceOf(claim)
	return ref != nil && !isClaim(ref) && !isSnapshot(ref)
}

func isClaim(ref *corev1.TypedObjectReference) bool {
	return ptr.Deref(ref.APIGroup, "") == "" && ref.Kind == "PersistentVolumeClaim"
}

func isSnapshot(ref *corev1.TypedObjectReference) bool {
	return ptr.Deref(ref.APIGroup, "") == snapshotGroup && ref.Kind == "VolumeSnapshot"
}

// origin finds what the claim's volume is to be a copy of: nil for an empty one.
func (c *controller) origin(ctx context.Context, claim *corev1.PersistentVolumeClaim) (*origin, error) {
	ref := sourceOf(claim)
	switch {
	case ref == nil, populated(claim):
		return nil, nil
	case ptr.Deref(ref.Namespace, claim.Namespace) != claim.Namespace:
		return nil, missing("%s %s is in another namespace, from which nothing is copied", ref.Kind, ref.Name)
	case isSnapshot(ref):
		return c.snapshot(ctx, claim, ref.Name)
	}
	source, err := c.claims.PersistentVolumeClaims(claim.Namespace).Get(ref.Name)
	switch {
	case apierrors.IsNotFound(err):
		return nil, missing("the claim %s, which is to be copied, does not exist", ref.Name)
	case err != nil:
		return nil, err
	case source.DeletionTimestamp != nil:
		return nil, missing("the claim %s, which is to be copied, is being deleted", ref.Name)
	case source.Status.Phase != corev1.ClaimBound:
		return nil, missing("the claim %s, which is to be copied, has no volume yet", ref.Name)
	}
	v, err := c.volumes.Get(source.Spec.VolumeName)
	if apierrors.IsNotFound(err) {
		return nil, missing("the volume %s of claim %s, which is to be copied, does not exist", source.Spec.VolumeName, ref.Name)
	}
	if err != nil {
		return nil, err
	}
	o := &origin{node: nodeOf(v), size: v.Spec.Capacity.Storage().Value(), requested: source.Spec.Resources.Requests.Storage().Value()}
	if !isOurs(v) || o.node == "" {
		return nil, missing("the volume of claim %s, which is to be copied, is not one of %s: copy the files by a pod that mounts both", ref.Name, disks.Driver)
	}
	o.volume = v.Spec.CSI.VolumeHandle
	return o, o.fits(claim, v.Spec.VolumeMode)
}

// extent is LVM's default allocation unit, and a multiple of that of a directory pool.
const extent = 4 << 20

// fits refuses a copy that is smaller than its source, or of another mode. The source's size was rounded
// up, so the same request is enough for a copy: the node never makes one smaller than its source.
func (o *origin) fits(claim *corev1.PersistentVolumeClaim, mode *corev1.PersistentVolumeMode) error {
	least := o.size - extent + 1
	if o.requested > 0 {
		least = min(least, o.requested)
	}
	if want := claim.Spec.Resources.Requests.Storage().Value(); want < least {
		return missing("%s are too little for a copy of %s", disks.Bytes(want), disks.Bytes(o.size))
	}
	is, want := ptr.Deref(mode, corev1.PersistentVolumeFilesystem), ptr.Deref(claim.Spec.VolumeMode, corev1.PersistentVolumeFilesystem)
	if is != want {
		return missing("what is to be copied has the volume mode %s, and the claim asks for %s", is, want)
	}
	return nil
}
