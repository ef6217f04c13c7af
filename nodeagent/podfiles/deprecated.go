package podfiles

import (
	v1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/nodeagent/volumes/kind"
)

// Owners is the former name of FSGroupApplier.
//
// Deprecated: Use [FSGroupApplier].
type Owners = FSGroupApplier

// Take is the former name of ApplyAndMount.
//
// Deprecated: Use [FSGroupApplier.ApplyAndMount].
func (o *FSGroupApplier) Take(v *kind.Volume, path string, mount func() error) error {
	return o.ApplyAndMount(v, path, mount)
}

// Give is the former name of SetVolumeOwnership.
//
// Deprecated: Use [SetVolumeOwnership].
func Give(root string, sc *v1.PodSecurityContext) error { return SetVolumeOwnership(root, sc) }

// Settle is the former name of SetModeAndGroup.
//
// Deprecated: Use [SetModeAndGroup].
func Settle(parent int, name string, mode uint32, group *int64) error {
	return SetModeAndGroup(parent, name, mode, group)
}

// Show is the former name of EnsureMounted.
//
// Deprecated: Use [EnsureMounted].
func Show(v *kind.Volume, mount func() error) (kind.Location, error) { return EnsureMounted(v, mount) }
