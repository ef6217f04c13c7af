package driver

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/container-storage-interface/spec/lib/go/csi"
	"golang.org/x/sys/unix"

	"github.com/tripod-cluster/tripod/api/disks"
	"github.com/tripod-cluster/tripod/features/disks/blockdev"
	"github.com/tripod-cluster/tripod/features/disks/filesystem"
)

// NodeGetInfo returns the node's ID and topology.
func (d *Driver) NodeGetInfo(context.Context, *csi.NodeGetInfoRequest) (*csi.NodeGetInfoResponse, error) {
	return &csi.NodeGetInfoResponse{NodeId: d.cfg.Node, AccessibleTopology: d.topology()}, nil
}

// NodeGetCapabilities returns the node operations that the driver supports.
func (d *Driver) NodeGetCapabilities(context.Context, *csi.NodeGetCapabilitiesRequest) (*csi.NodeGetCapabilitiesResponse, error) {
	res := &csi.NodeGetCapabilitiesResponse{}
	for _, t := range []csi.NodeServiceCapability_RPC_Type{
		csi.NodeServiceCapability_RPC_STAGE_UNSTAGE_VOLUME, csi.NodeServiceCapability_RPC_GET_VOLUME_STATS,
		csi.NodeServiceCapability_RPC_EXPAND_VOLUME, csi.NodeServiceCapability_RPC_SINGLE_NODE_MULTI_WRITER,
	} {
		res.Capabilities = append(res.Capabilities, &csi.NodeServiceCapability{Type: &csi.NodeServiceCapability_Rpc{Rpc: &csi.NodeServiceCapability_RPC{Type: t}}})
	}
	return res, nil
}

// lockAndOpenVolume checks a volume against the capability, locks it and opens its device until done is called. argErr is the
// result of the caller's own argument validation and takes precedence over other errors. action is passed to
// disks.NameLocks.Take.
func (d *Driver) lockAndOpenVolume(ctx context.Context, action, handle string, c *csi.VolumeCapability, argErr error) (v disks.Volume, dev disks.Device, done func(), err error) {
	fail := func(err error) (disks.Volume, disks.Device, func(), error) { return disks.Volume{}, nil, nil, err }
	if argErr != nil {
		return fail(argErr)
	}
	if c == nil {
		return fail(disks.Errorf(disks.InvalidArgument, "the volume's capability is missing"))
	}
	want, err := accessTypeOf([]*csi.VolumeCapability{c})
	if err != nil {
		return fail(err)
	}
	b, v, err := d.lookUpVolume(ctx, handle)
	if err != nil {
		return fail(err)
	}
	if want.rawBlock != (v.FSType == "") { // the requested file system type is ignored, because the volume is already formatted
		return fail(disks.Errorf(disks.InvalidArgument, "volume %s has %s", handle, describeVolumeFormat(v.FSType)))
	}
	unlock, err := d.locks.Take(ctx, action, "", handle)
	if err != nil {
		return fail(err)
	}
	if dev, err = b.Open(ctx, v.Name); err != nil {
		unlock()
		return fail(err)
	}
	return v, dev, func() { dev.Close(); unlock() }, nil
}

// requireAbsolute rejects an empty or relative path.
func requireAbsolute(what, path string) error {
	if !filepath.IsAbs(path) {
		return disks.Errorf(disks.InvalidArgument, "the %s path %q is not absolute", what, path)
	}
	return nil
}

// NodeStageVolume mounts a volume for all pods on the node. For a raw block volume it keeps the device attached.
func (d *Driver) NodeStageVolume(ctx context.Context, r *csi.NodeStageVolumeRequest) (*csi.NodeStageVolumeResponse, error) {
	at := r.GetStagingTargetPath()
	v, dev, done, err := d.lockAndOpenVolume(ctx, "staged", r.GetVolumeId(), r.GetVolumeCapability(), requireAbsolute("staging", at))
	if err != nil {
		return nil, err
	}
	defer done()
	if v.FSType == "" {
		return &csi.NodeStageVolumeResponse{}, dev.Hold(true)
	}
	mount, err := topmostMountAt(at)
	if err != nil {
		return nil, err
	}
	if mount != nil {
		if is, err := isMountOf(mount, dev); !is || err != nil {
			return nil, errors.Join(err, disks.Errorf(disks.FailedPrecondition, "%s has %s mounted already, not volume %s on %s: unmount it", at, mount.Source, r.GetVolumeId(), dev.Name()))
		}
		return &csi.NodeStageVolumeResponse{}, nil
	}
	flags, data, err := parseMountOptions(r.GetVolumeCapability().GetMount().GetMountFlags(), filesystem.Options(v.FSType))
	if err != nil {
		return nil, err
	}
	if err := os.MkdirAll(at, 0o750); err != nil {
		return nil, fmt.Errorf("stage %s: %w", r.GetVolumeId(), err)
	}
	needsResize, err := prepareFileSystem(ctx, v, dev)
	if err != nil {
		return nil, fmt.Errorf("volume %s: %w", r.GetVolumeId(), err)
	}
	if err := unix.Mount(dev.Name(), at, v.FSType, flags, data); err != nil {
		return nil, fmt.Errorf("mount volume %s (%s, options %q): %w; see the kernel log: `journalctl -k`", r.GetVolumeId(), v.FSType, data, err)
	}
	// Remove lost+found, because many programs, especially databases, require an empty data directory.
	if err := os.Remove(filepath.Join(at, "lost+found")); err != nil && !errors.Is(err, fs.ErrNotExist) {
		d.cfg.Log.Debug("cannot remove lost+found", "volume", r.GetVolumeId(), "err", err) // it is not empty, or the volume is read-only
	}
	if needsResize {
		if err := filesystem.Grow(v.FSType, at, dev, v.Size); err != nil {
			d.cfg.Log.Warn("the volume is mounted with its old size", "volume", r.GetVolumeId(), "err", err)
		}
	}
	return &csi.NodeStageVolumeResponse{}, nil
}

// prepareFileSystem checks and repairs the file system before a mount, and reports whether it must then be expanded to
// fill the device. It skips a file system that is still mounted, on the host or in a terminating container.
func prepareFileSystem(ctx context.Context, v disks.Volume, dev disks.Device) (needsResize bool, err error) {
	if busy, err := blockdev.HeldExclusively(dev.Name()); busy || err != nil {
		return false, err
	}
	state, err := filesystem.ReadState(dev)
	if err != nil {
		return false, err
	}
	if state.FSType != v.FSType { // reformatting would destroy data that may still be recoverable
		return false, disks.Errorf(disks.Internal, "no %s file system found on %s: its superblock is damaged; inspect it while no pod uses the volume", v.FSType, dev.Name())
	}
	return filesystem.CanGrow(v.FSType) == nil && state.Size < v.Size, state.Repair(ctx, dev.Name(), v.Size)
}

// NodeUnstageVolume unmounts a volume from its staging path. The device is detached when its last mount is gone.
func (d *Driver) NodeUnstageVolume(ctx context.Context, r *csi.NodeUnstageVolumeRequest) (*csi.NodeUnstageVolumeResponse, error) {
	b, name, err := d.resolveHandle(r.GetVolumeId())
	if disks.CodeOf(err) == disks.InvalidArgument {
		return nil, err
	}
	if err := requireAbsolute("staging", r.GetStagingTargetPath()); err != nil {
		return nil, err
	}
	unlock, err := d.locks.Take(ctx, "unstaged", "", r.GetVolumeId())
	if err != nil {
		return nil, err
	}
	defer unlock()
	if b != nil { // nil if the pool is no longer configured or the ID is not from this driver
		err := b.Release(ctx, name)
		if disks.CodeOf(err) == disks.FailedPrecondition { // an unavailable disk must not block pod termination
			d.cfg.Log.Warn("cannot release the device of a volume; it may stay attached until the next boot", "volume", r.GetVolumeId(), "err", err)
		} else if err != nil {
			return nil, err
		}
	}
	return &csi.NodeUnstageVolumeResponse{}, unmount(r.GetStagingTargetPath())
}

// NodePublishVolume bind-mounts a staged volume at a pod's target path.
func (d *Driver) NodePublishVolume(ctx context.Context, r *csi.NodePublishVolumeRequest) (*csi.NodePublishVolumeResponse, error) {
	at := r.GetTargetPath()
	v, dev, done, err := d.lockAndOpenVolume(ctx, "published", r.GetVolumeId(), r.GetVolumeCapability(), errors.Join(requireAbsolute("target", at), requireAbsolute("staging", r.GetStagingTargetPath())))
	if err != nil {
		return nil, err
	}
	defer done()
	from := dev.Name()
	if v.FSType != "" {
		from = r.GetStagingTargetPath()
		mount, err := topmostMountAt(from)
		if err != nil {
			return nil, err
		}
		if is, err := isMountOf(mount, dev); !is || err != nil {
			return nil, errors.Join(err, disks.Errorf(disks.FailedPrecondition, "volume %s is not staged on %s", r.GetVolumeId(), from))
		}
	}
	mount, err := topmostMountAt(at)
	if err != nil {
		return nil, err
	}
	if mount != nil {
		is, err := isMountOf(mount, dev)
		if !is || isReadOnlyMount(mount) != r.GetReadonly() {
			err = errors.Join(err, disks.Errorf(disks.AlreadyExists, "%s has something else mounted, or volume %s in another mode: unpublish it", at, r.GetVolumeId()))
		}
		return &csi.NodePublishVolumeResponse{}, err
	}
	if r.GetVolumeCapability().GetAccessMode().GetMode() == csi.VolumeCapability_AccessMode_SINGLE_NODE_SINGLE_WRITER {
		other, err := otherMountPoint(dev, r.GetStagingTargetPath())
		if err == nil && other != "" {
			err = disks.Errorf(disks.FailedPrecondition, "volume %s allows only one pod at a time and is already published on %s", r.GetVolumeId(), other)
		}
		if err != nil {
			return nil, err
		}
	}
	if err := createMountPoint(at, v.FSType != ""); err != nil {
		return nil, err
	}
	if err := bindMount(from, at, r.GetReadonly()); err != nil {
		return nil, fmt.Errorf("publish volume %s: %w", r.GetVolumeId(), err)
	}
	return &csi.NodePublishVolumeResponse{}, nil
}

// NodeUnpublishVolume unmounts and removes a pod's target path.
func (d *Driver) NodeUnpublishVolume(_ context.Context, r *csi.NodeUnpublishVolumeRequest) (*csi.NodeUnpublishVolumeResponse, error) {
	if _, _, err := d.resolveHandle(r.GetVolumeId()); disks.CodeOf(err) == disks.InvalidArgument {
		return nil, err
	}
	at := r.GetTargetPath()
	if err := requireAbsolute("target", at); err != nil {
		return nil, err
	}
	if err := unmount(at); err != nil {
		return nil, err
	}
	if err := os.Remove(at); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("unpublish volume %s: %w", r.GetVolumeId(), err)
	}
	return &csi.NodeUnpublishVolumeResponse{}, nil
}

// openVolumeMountedAt opens a volume that is mounted on path. It fails with NotFound if the volume is not mounted there.
func (d *Driver) openVolumeMountedAt(ctx context.Context, handle, path string) (v disks.Volume, dev disks.Device, err error) {
	if path == "" {
		return v, nil, disks.Errorf(disks.InvalidArgument, "the volume's path is missing")
	}
	b, name, err := d.resolveHandle(handle)
	if err == nil {
		v, err = b.Volume(name)
	}
	if err != nil {
		return v, nil, err
	}
	missing := disks.Errorf(disks.NotFound, "volume %s is not mounted on %s", handle, path)
	if !filepath.IsAbs(path) {
		return v, nil, missing
	}
	mount, err := topmostMountAt(path)
	if mount == nil {
		return v, nil, errors.Join(err, missing)
	}
	if dev, err = b.Open(ctx, name); err != nil {
		return v, nil, err
	}
	if is, err := isMountOf(mount, dev); !is || err != nil {
		dev.Close()
		return v, nil, errors.Join(err, missing)
	}
	return v, dev, nil
}

// NodeExpandVolume resizes the device and the file system of a volume that has been expanded.
func (d *Driver) NodeExpandVolume(ctx context.Context, r *csi.NodeExpandVolumeRequest) (*csi.NodeExpandVolumeResponse, error) {
	v, dev, err := d.openVolumeMountedAt(ctx, r.GetVolumeId(), r.GetVolumePath())
	if err != nil {
		return nil, err
	}
	defer dev.Close()
	if size, _, err := parseCapacityRange(r.GetCapacityRange()); err != nil || size > v.Size {
		return nil, errors.Join(err, disks.Errorf(disks.OutOfRange, "volume %s has %s, not %s: it must be expanded in its pool first", r.GetVolumeId(), disks.Bytes(v.Size), disks.Bytes(size)))
	}
	if err := dev.Grow(); err != nil {
		return nil, err
	}
	if v.FSType != "" {
		if err := filesystem.Grow(v.FSType, r.GetVolumePath(), dev, v.Size); err != nil {
			return nil, err
		}
	}
	return &csi.NodeExpandVolumeResponse{CapacityBytes: v.Size}, nil
}

// volumeInspector is a backend that can open an active volume read-only, much more cheaply than by Open.
type volumeInspector interface {
	Inspect(name string) (disks.Device, error)
}

// inspectMountedVolume is the fast path for the frequent volume stats requests. ok is true if the backend implements inspector and
// the volume is mounted on path. size is then the size of the volume's device.
func (d *Driver) inspectMountedVolume(handle, path string) (raw bool, size int64, ok bool) {
	b, name, err := d.resolveHandle(handle)
	cheap, has := b.(volumeInspector)
	if err != nil || !has || !filepath.IsAbs(path) {
		return false, 0, false
	}
	dev, err := cheap.Inspect(name)
	if err != nil {
		return false, 0, false
	}
	defer dev.Close()
	mount, _ := topmostMountAt(path) // nil on an error, which the slow path reports
	seeker, seeks := dev.(io.Seeker)
	if is, err := isMountOf(mount, dev); !is || err != nil || !seeks {
		return false, 0, false
	}
	info, err := os.Stat(path)
	if err != nil {
		return false, 0, false
	}
	size, err = seeker.Seek(0, io.SeekEnd)
	return !info.IsDir(), size, err == nil
}

// NodeGetVolumeStats returns the capacity and usage of a volume.
func (d *Driver) NodeGetVolumeStats(ctx context.Context, r *csi.NodeGetVolumeStatsRequest) (*csi.NodeGetVolumeStatsResponse, error) {
	raw, size, ok := d.inspectMountedVolume(r.GetVolumeId(), r.GetVolumePath())
	if !ok {
		v, dev, err := d.openVolumeMountedAt(ctx, r.GetVolumeId(), r.GetVolumePath())
		if err != nil {
			return nil, err
		}
		defer dev.Close()
		raw, size = v.FSType == "", v.Size
	}
	if raw {
		return &csi.NodeGetVolumeStatsResponse{Usage: []*csi.VolumeUsage{{Unit: csi.VolumeUsage_BYTES, Total: size}}}, nil
	}
	var st unix.Statfs_t
	if err := unix.Statfs(r.GetVolumePath(), &st); err != nil {
		return nil, fmt.Errorf("get the usage of volume %s: %w", r.GetVolumeId(), err)
	}
	bytes := &csi.VolumeUsage{Unit: csi.VolumeUsage_BYTES, Total: int64(st.Blocks) * st.Bsize, Available: int64(st.Bavail) * st.Bsize, Used: int64(st.Blocks-st.Bfree) * st.Bsize}
	inodes := &csi.VolumeUsage{Unit: csi.VolumeUsage_INODES, Total: int64(st.Files), Available: int64(st.Ffree), Used: int64(st.Files - st.Ffree)}
	return &csi.NodeGetVolumeStatsResponse{Usage: []*csi.VolumeUsage{bytes, inodes}}, nil
}
