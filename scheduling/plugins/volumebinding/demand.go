package volumebinding

import (
	"cmp"
	"strings"

	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	"k8s.io/component-helpers/storage/volume"

	"github.com/tripod-cluster/tripod/api/disks"
	"github.com/tripod-cluster/tripod/scheduling/plugin"
)

// poolID identifies the storage that a class provisions from. Several classes of the built-in
// driver can share a pool. For other drivers that is unknown, so each class counts as one pool.
type poolID struct{ driver, name string }

func poolOfStorageClass(class *storagev1.StorageClass) poolID {
	if class.Provisioner == disks.Driver {
		return poolID{disks.Driver, cmp.Or(class.Parameters[disks.ParameterPool], disks.DefaultPool)}
	}
	return poolID{class.Provisioner, class.Name}
}

// poolBytesNeeded returns how many bytes a new volume for the claim takes from its pool.
func poolBytesNeeded(c *corev1.PersistentVolumeClaim, class *storagev1.StorageClass) int64 {
	size := c.Spec.Resources.Requests.Storage().Value()
	if class.Provisioner == disks.Driver {
		return disks.RoundUp(size)
	}
	return size
}

// hasCapacityFor reports whether the capacity is enough for several volumes of this total size. A driver that
// allows one volume to exceed the capacity overcommits, so its capacity is no limit.
func hasCapacityFor(k *storagev1.CSIStorageCapacity, total int64) bool {
	if k.Capacity == nil || k.MaximumVolumeSize != nil && k.MaximumVolumeSize.Cmp(*k.Capacity) > 0 {
		return true
	}
	return total <= k.Capacity.Value()
}

type nodeStoragePool struct {
	node string
	pool poolID
}

// bytesBeingProvisioned adds up the volumes that the built-in driver is still creating for other pods, which the
// published capacities do not include yet. The claims in own, by namespace/name, are left out.
func bytesBeingProvisioned(o plugin.Objects, own map[string]bool) map[nodeStoragePool]int64 {
	sums := map[nodeStoragePool]int64{}
	for key, node := range o.Held().Claims {
		namespace, name, _ := strings.Cut(key, "/")
		c := o.Claim(namespace, name)
		if own[key] || c == nil || c.Spec.VolumeName != "" {
			continue
		}
		if class := o.StorageClass(volume.GetPersistentVolumeClaimClass(c)); class != nil && class.Provisioner == disks.Driver {
			sums[nodeStoragePool{node, poolOfStorageClass(class)}] += poolBytesNeeded(c, class)
		}
	}
	return sums
}

// isLocalCloneOrRestore reports whether the claim asks the built-in driver for a clone or for a restored
// snapshot. The provisioner selects the node of such a claim: the one that has the source.
func isLocalCloneOrRestore(c *corev1.PersistentVolumeClaim, class *storagev1.StorageClass) bool {
	source := c.Spec.DataSource
	if class.Provisioner != disks.Driver || source == nil {
		return false
	}
	if source.APIGroup == nil || *source.APIGroup == "" {
		return source.Kind == "PersistentVolumeClaim"
	}
	return *source.APIGroup == "snapshot.storage.k8s.io" && source.Kind == "VolumeSnapshot"
}
