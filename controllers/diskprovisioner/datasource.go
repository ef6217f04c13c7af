package diskprovisioner

import (
	"context"
	"fmt"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/utils/ptr"

	"github.com/tripod-cluster/tripod/api/disks"
)

// sourceError explains why the data source of a PVC cannot be copied yet.
type sourceError string

func (e sourceError) Error() string { return string(e) }

func sourceErrorf(format string, args ...any) error { return sourceError(fmt.Sprintf(format, args...)) }

// claimDataSourceRef returns the data source of a PVC, or nil. dataSource and dataSourceRef agree whenever dataSource can express
// the source.
func claimDataSourceRef(claim *corev1.PersistentVolumeClaim) *corev1.TypedObjectReference {
	if ref := claim.Spec.DataSourceRef; ref != nil {
		return ref
	}
	if ref := claim.Spec.DataSource; ref != nil {
		return &corev1.TypedObjectReference{APIGroup: ref.APIGroup, Kind: ref.Kind, Name: ref.Name}
	}
	return nil
}

// usesPopulator reports whether a volume populator fills the PVC's volume. The populator requests an empty volume
// through a PVC of its own.
func usesPopulator(claim *corev1.PersistentVolumeClaim) bool {
	ref := claimDataSourceRef(claim)
	return ref != nil && !isClaim(ref) && !isSnapshot(ref)
}

func isClaim(ref *corev1.TypedObjectReference) bool {
	return ptr.Deref(ref.APIGroup, "") == "" && ref.Kind == "PersistentVolumeClaim"
}

func isSnapshot(ref *corev1.TypedObjectReference) bool {
	return ptr.Deref(ref.APIGroup, "") == snapshotGroup && ref.Kind == "VolumeSnapshot"
}

// resolveDataSource looks up the volume or snapshot to copy for a PVC. It returns nil if the new volume starts empty.
func (c *controller) resolveDataSource(ctx context.Context, claim *corev1.PersistentVolumeClaim, driver string) (*dataSource, error) {
	ref := claimDataSourceRef(claim)
	switch {
	case ref == nil, usesPopulator(claim):
		return nil, nil
	case ptr.Deref(ref.Namespace, claim.Namespace) != claim.Namespace:
		return nil, sourceErrorf("%s %s is in another namespace: cross-namespace data sources are not supported", ref.Kind, ref.Name)
	case isSnapshot(ref):
		return c.snapshotSource(ctx, claim, ref.Name, driver)
	}
	source, err := c.claims.PersistentVolumeClaims(claim.Namespace).Get(ref.Name)
	switch {
	case apierrors.IsNotFound(err):
		return nil, sourceErrorf("the source PVC %s does not exist", ref.Name)
	case err != nil:
		return nil, err
	case source.DeletionTimestamp != nil:
		return nil, sourceErrorf("the source PVC %s is being deleted", ref.Name)
	case source.Status.Phase != corev1.ClaimBound:
		return nil, sourceErrorf("the source PVC %s is not bound yet", ref.Name)
	}
	v, err := c.volumes.Get(source.Spec.VolumeName)
	if apierrors.IsNotFound(err) {
		return nil, sourceErrorf("the volume %s of source PVC %s does not exist", source.Spec.VolumeName, ref.Name)
	}
	if err != nil {
		return nil, err
	}
	o := &dataSource{node: nodeNameForPV(v), size: v.Spec.Capacity.Storage().Value(), requestedBytes: source.Spec.Resources.Requests.Storage().Value()}
	if v.Spec.CSI == nil || v.Spec.CSI.Driver != driver || o.node == "" {
		return nil, sourceErrorf("the volume of source PVC %s does not belong to driver %s: copy the files with a pod that mounts both PVCs", ref.Name, driver)
	}
	o.volumeHandle = v.Spec.CSI.VolumeHandle
	return o, o.checkCompatible(claim, v.Spec.VolumeMode)
}

// lvmExtentBytes is LVM's default allocation unit, and a multiple of that of a directory pool.
const lvmExtentBytes = 4 << 20

// checkCompatible rejects a PVC that is smaller than its source or has another volume mode. The source's size was
// rounded up, so the source's own request is enough: the node never makes a copy smaller than its source.
func (o *dataSource) checkCompatible(claim *corev1.PersistentVolumeClaim, mode *corev1.PersistentVolumeMode) error {
	minSize := o.size - lvmExtentBytes + 1
	if o.requestedBytes > 0 {
		minSize = min(minSize, o.requestedBytes)
	}
	if want := claim.Spec.Resources.Requests.Storage().Value(); want < minSize {
		return sourceErrorf("the requested size %s is smaller than the data source, which has %s", disks.Bytes(want), disks.Bytes(o.size))
	}
	have, want := ptr.Deref(mode, corev1.PersistentVolumeFilesystem), ptr.Deref(claim.Spec.VolumeMode, corev1.PersistentVolumeFilesystem)
	if have != want {
		return sourceErrorf("the data source has volume mode %s, but the PVC requests %s", have, want)
	}
	return nil
}
