// Package device is the volume plugin for local PersistentVolumes whose path is a block device. With volumeMode Block,
// containers get the device itself. Otherwise they get its file system, which is created if the device is empty.
package device

import (
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/kubernetes"

	"github.com/tripod-cluster/tripod/nodeagent/blockdevice"
	"github.com/tripod-cluster/tripod/nodeagent/mounts"
	"github.com/tripod-cluster/tripod/nodeagent/podfiles"
	"github.com/tripod-cluster/tripod/nodeagent/usage"
	"github.com/tripod-cluster/tripod/nodeagent/volumes/kind"
)

// Kind implements kind.Kind for the host's block devices.
type Kind struct {
	Owners *podfiles.FSGroupApplier // applies the pod's fsGroup
	Client kubernetes.Interface
}

// Is implements kind.Kind.
func (k Kind) Is(v *kind.Volume) bool {
	if v.PV == nil || v.PV.Spec.Local == nil {
		return false
	}
	isDevice, err := blockdevice.Is(v.PV.Spec.Local.Path)
	return v.Block() || err == nil && isDevice
}

// Mount implements kind.Kind.
func (k Kind) Mount(ctx context.Context, v *kind.Volume) (kind.Location, error) {
	// The path is often a symlink in /dev/disk, which the container runtime does not accept as a device.
	device, err := filepath.EvalSymlinks(v.PV.Spec.Local.Path)
	if err != nil {
		return kind.Location{}, err
	}
	if v.Block() {
		isDevice, err := blockdevice.Is(device)
		if err == nil && !isDevice {
			err = fmt.Errorf("%s is not a block device, but the volume has volumeMode Block", v.PV.Spec.Local.Path)
		}
		return kind.Location{Path: device, Block: true, ReadOnly: v.ReadOnly}, err
	}
	place := kind.Location{Path: v.Dir, ReadOnly: v.ReadOnly}
	if mounted, err := mounts.Is(v.Dir); err != nil || mounted {
		return place, err
	}
	// Mount the file system writable, because all pods that use it share its read-only flag. A pod's readOnly setting
	// is applied to its container mounts.
	spec := blockdevice.Spec{Device: device, Options: kind.MountOptions(v.PV)}
	if t := v.PV.Spec.Local.FSType; t != nil {
		spec.Type = *t
	}
	defer blockdevice.Lock(device)()
	return place, blockdevice.MountWithOwnership(ctx, spec, v.Dir, func(path string) error {
		return k.Owners.ApplyAndMount(v, path, func() error { return nil })
	})
}

// Release implements kind.Kind. It does nothing, because the mount is removed with the pod's directory.
func (k Kind) Release(context.Context, types.UID) error { return nil }

// Pods implements kind.Kind.
func (k Kind) Pods() []types.UID { return nil }

// Refresh implements kind.Refresher. It resizes the file system online when the PersistentVolume and the PVC show that
// the device has been enlarged.
func (k Kind) Refresh(ctx context.Context, v *kind.Volume) error {
	to, due := kind.NodeExpansionPending(v.PV, v.Claim)
	if !due || v.ReadOnly {
		return nil
	}
	if !v.Block() {
		device, err := filepath.EvalSymlinks(v.PV.Spec.Local.Path)
		if err != nil {
			return err
		}
		defer blockdevice.Lock(device)()
		if err := blockdevice.Grow(ctx, device, v.Dir); err != nil {
			return err
		}
	}
	return v.MarkExpanded(ctx, k.Client, to)
}

// Measure implements kind.Measurer. For a raw block volume it returns only the capacity.
func (k Kind) Measure(ctx context.Context, v *kind.Volume) (kind.Space, error) {
	if !v.Block() {
		return usage.Space(ctx, v.Dir)
	}
	f, err := os.Open(v.PV.Spec.Local.Path)
	if err != nil {
		return kind.Space{}, err
	}
	defer f.Close()
	size, err := f.Seek(0, io.SeekEnd)
	return kind.Space{Capacity: size}, err
}
