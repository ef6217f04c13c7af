package driver

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"github.com/container-storage-interface/spec/lib/go/csi"
	"golang.org/x/sys/unix"

	"github.com/tripod-cluster/tripod/disks"
	"github.com/tripod-cluster/tripod/disks/filesystem"
)

// NodeGetInfo says which volumes are this node's.
func (d *Driver) NodeGetInfo(context.Context, *csi.NodeGetInfoRequest) (*csi.NodeGetInfoResponse, error) {
	return &csi.NodeGetInfoResponse{NodeId: d.cfg.Node, AccessibleTopology: d.topology()}, nil
}

// NodeGetCapabilities says what can be done on the node.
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

// use opens the volume of a call that uses it in that shape, and keeps others from it until done.
// What the call lacks is told first. What is the participle of what is to be done.
func (d *Driver) use(ctx context.Context, what, handle string, c *csi.VolumeCapability, missing error) (v disks.Volume, dev disks.Device, done func(), err error) {
	fail := func(err error) (disks.Volume, disks.Device, func(), error) { return disks.Volume{}, nil, nil, err }
	if missing != nil {
		return fail(missing)
	}
	if c == nil {
		return fail(disks.Errorf(disks.InvalidArgument, "the volume's capability is missing"))
	}
	want, err := shapeOf([]*csi.VolumeCapability{c})
	if err != nil {
		return fail(err)
	}
	b, v, err := d.volume(ctx, handle)
	if err != nil {
		return fail(err)
	}
	if want.raw != (v.FSType == "") { // whatever file system the node's agent thinks of, the volume has its own
		return fail(disks.Errorf(disks.InvalidArgument, "volume %s has %s", handle, contents(v.FSType)))
	}
	free, err := d.busy.Take(ctx, what, "", handle)
	if err != nil {
		return fail(err)
	}
	if dev, err = b.Open(ctx, v.Name); err != nil {
		free()
		return fail(err)
	}
	return v, dev, func() { dev.Close(); free() }, nil
}

// absolute refuses a path that is missing or depends on where noded was started.
func absolute(what, path string) error {
	if !filepath.IsAbs(path) {
		return disks.Errorf(disks.InvalidArgument, "the %s path %q is not absolute", what, path)
	}
	return nil
}

// NodeStageVolume mounts a volume for all pods of the node, or has its device last.
func (d *Driver) NodeStageVolume(ctx context.Context, r *csi.NodeStageVolumeRequest) (*csi.NodeStageVolumeResponse, error) {
	at := r.GetStagingTargetPath()
	v, dev, done, err := d.use(ctx, "staged", r.GetVolumeId(), r.GetVolumeCapability(), absolute("staging", at))
	if err != nil {
		return nil, err
	}
	defer done()
	if v.FSType == "" {
		return &csi.NodeStageVolumeResponse{}, dev.Hold(true)
	}
	on, err := top(at)
	if err != nil {
		return nil, err
	}
	if on != nil {
		if is, err := shows(on, dev); !is || err != nil {
			return nil, errors.Join(err, disks.Errorf(disks.FailedPrecondition, "%s has %s mounted already, not volume %s on %s: unmount it", at, on.Source, r.GetVolumeId(), dev.Name()))
		}
		return &csi.NodeStageVolumeResponse{}, nil
	}
	flags, data, err := mountOptions(r.GetVolumeCapability().GetMount().GetMountFlags(), filesystem.Options(v.FSType))
	if err != nil {
		return nil, err
	}
	if err := os.MkdirAll(at, 0o750); err != nil {
		return nil, fmt.Errorf("stage %s: %w", r.GetVolumeId(), err)
	}
	grown, err := ready(ctx, v, dev)
	if err != nil {
		return nil, fmt.Errorf("volume %s: %w", r.GetVolumeId(), err)
	}
	if err := unix.Mount(dev.Name(), at, v.FSType, flags, data); err != nil {
		return nil, fmt.Errorf("mount volume %s (%s, options %q): %w; the kernel's log says more: `journalctl -k`", r.GetVolumeId(), v.FSType, data, err)
	}
	// Programs that want an empty directory for their data, databases above all, take it for one.
	if err := os.Remove(filepath.Join(at, "lost+found")); err != nil && !errors.Is(err, fs.ErrNotExist) {
		d.cfg.Log.Debug("lost+found stays", "volume", r.GetVolumeId(), "err", err) // something is in it, or the volume is read-only
	}
	if grown {
		if err := filesystem.Grow(v.FSType, at, dev, v.Size); err != nil {
			d.cfg.Log.Warn("the volume is mounted with its old size", "volume", r.GetVolumeId(), "err", err)
		}
	}
	return &csi.NodeStageVolumeResponse{}, nil
}

// ready has the file system on the device in a state to be mounted, and says whether the device
// has grown beyond it. One that is mounted, here or in a container that is about to end, is left alone.
func ready(ctx context.Context, v disks.Volume, dev disks.Device) (grown bool, err error) {
	if busy, err := claimed(dev.Name()); busy || err != nil {
		return false, err
	}
	is, err := filesystem.Look(dev)
	if err != nil {
		return false, err
	}
	if is.FSType != v.FSType { // it was made with one: to make another would cost what can still be saved
		return false, disks.Errorf(disks.Internal, "there is no %s on %s any more: its first blocks are damaged; look at it while no pod has the volume", v.FSType, dev.Name())
	}
	return filesystem.CanGrow(v.FSType) == nil && is.Size < v.Size, is.Mend(ctx, dev.Name(), v.Size)
}

// claimed reports whether a block device is mounted or otherwise held exclusively.
func claimed(device string) (bool, error) {
	// A child that is forked while the device is open keeps the exclusive claim until its exec, and the
	// mount that follows would fail with EBUSY.
	syscall.ForkLock.RLock()
	defer syscall.ForkLock.RUnlock()
	f, err := os.OpenFile(device, os.O_RDONLY|unix.O_EXCL, 0)
	if errors.Is(err, unix.EBUSY) {
		return true, nil
	}
	if err != nil {
		return false, err
	}
	return false, f.Close()
}

// NodeUnstageVolume takes a volume off the node; its device goes with the last that has it mounted.
func (d *Driver) NodeUnstageVolume(ctx context.Context, r *csi.NodeUnstageVolumeRequest) (*csi.NodeUnstageVolumeResponse, error) {
	b, name, err := d.of(r.GetVolumeId())
	if disks.CodeOf(err) == disks.InvalidArgument {
		return nil, err
	}
	if err := absolute("staging", r.GetStagingTargetPath()); err != nil {
		return nil, err
	}
	free, err := d.busy.Take(ctx, "unstaged", "", r.GetVolumeId())
	if err != nil {
		return nil, err
	}
	defer free()
	if b != nil { // else its pool is no more, or it is none of ours
		err := b.Release(ctx, name)
		if disks.CodeOf(err) == disks.FailedPrecondition { // the pool's disk is away: that holds up no pod's end
			d.cfg.Log.Warn("the device of a volume may stay until the next boot", "volume", r.GetVolumeId(), "err", err)
		} else if err != nil {
			return nil, err
		}
	}
	return &csi.NodeUnstageVolumeResponse{}, unmount(r.GetStagingTargetPath())
}

// NodePublishVolume gives a pod the staged volume.
func (d *Driver) NodePublishVolume(ctx context.Context, r *csi.NodePublishVolumeRequest) (*csi.NodePublishVolumeResponse, error) {
	at := r.GetTargetPath()
	v, dev, done, err := d.use(ctx, "published", r.GetVolumeId(), r.GetVolumeCapability(), errors.Join(absolute("target", at), absolute("staging", r.GetStagingTargetPath())))
	if err != nil {
		return nil, err
	}
	defer done()
	from := dev.Name()
	if v.FSType != "" {
		from = r.GetStagingTargetPath()
		on, err := top(from)
		if err != nil {
			return nil, err
		}
		if is, err := shows(on, dev); !is || err != nil {
			return nil, errors.Join(err, disks.Errorf(disks.FailedPrecondition, "volume %s is not staged on %s", r.GetVolumeId(), from))
		}
	}
	on, err := top(at)
	if err != nil {
		return nil, err
	}
	if on != nil {
		is, err := shows(on, dev)
		if !is || readOnly(on) != r.GetReadonly() {
			err = errors.Join(err, disks.Errorf(disks.AlreadyExists, "%s has something else mounted, or volume %s in another mode: unpublish it", at, r.GetVolumeId()))
		}
		return &csi.NodePublishVolumeResponse{}, err
	}
	if r.GetVolumeCapability().GetAccessMode().GetMode() == csi.VolumeCapability_AccessMode_SINGLE_NODE_SINGLE_WRITER {
		other, err := elsewhere(dev, r.GetStagingTargetPath())
		if err == nil && other != "" {
			err = disks.Errorf(disks.FailedPrecondition, "volume %s is for one pod at a time, and is published on %s", r.GetVolumeId(), other)
		}
		if err != nil {
			return nil, err
		}
	}
	if err := mountpoint(at, v.FSType != ""); err != nil {
		return nil, err
	}
	if err := bind(from, at, r.GetReadonly()); err != nil {
		return nil, fmt.Errorf("publish volume %s: %w", r.GetVolumeId(), err)
	}
	return &csi.NodePublishVolumeResponse{}, nil
}

// NodeUnpublishVolume takes a volume from a pod.
func (d *Driver) NodeUnpublishVolume(_ context.Context, r *csi.NodeUnpublishVolumeRequest) (*csi.NodeUnpublishVolumeResponse, error) {
	if _, _, err := d.of(r.GetVolumeId()); disks.CodeOf(err) == disks.InvalidArgument {
		return nil, err
	}
	at := r.GetTargetPath()
	if err := absolute("target", at); err != nil {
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

// at finds what a volume's call speaks of by a path: NotFound where the volume is not mounted there.
func (d *Driver) at(ctx context.Context, handle, path string) (v disks.Volume, dev disks.Device, err error) {
	if path == "" {
		return v, nil, disks.Errorf(disks.InvalidArgument, "the volume's path is missing")
	}
	b, name, err := d.of(handle)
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
	on, err := top(path)
	if on == nil {
		return v, nil, errors.Join(err, missing)
	}
	if dev, err = b.Open(ctx, name); err != nil {
		return v, nil, err
	}
	if is, err := shows(on, dev); !is || err != nil {
		dev.Close()
		return v, nil, errors.Join(err, missing)
	}
	return v, dev, nil
}

// NodeExpandVolume has a volume's file system take up the room that the volume got.
func (d *Driver) NodeExpandVolume(ctx context.Context, r *csi.NodeExpandVolumeRequest) (*csi.NodeExpandVolumeResponse, error) {
	v, dev, err := d.at(ctx, r.GetVolumeId(), r.GetVolumePath())
	if err != nil {
		return nil, err
	}
	defer dev.Close()
	if size, _, err := sizes(r.GetCapacityRange()); err != nil || size > v.Size {
		return nil, errors.Join(err, disks.Errorf(disks.OutOfRange, "volume %s has %s, not %s: its pool has to grow it first", r.GetVolumeId(), disks.Bytes(v.Size), disks.Bytes(size)))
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

// inspector is a backend that can open an active volume read-only, much more cheaply than by Open.
type inspector interface {
	Inspect(name string) (disks.Device, error)
}

// inspect is a shortcut for usage readings, which are frequent. ok is true if the volume's backend has
// the shortcut and the volume is mounted on path; size is then that of its device.
func (d *Driver) inspect(handle, path string) (raw bool, size int64, ok bool) {
	b, name, err := d.of(handle)
	cheap, has := b.(inspector)
	if err != nil || !has || !filepath.IsAbs(path) {
		return false, 0, false
	}
	dev, err := cheap.Inspect(name)
	if err != nil {
		return false, 0, false
	}
	defer dev.Close()
	on, _ := top(path) // nil on an error, which the slow path reports
	seeker, seeks := dev.(io.Seeker)
	if is, err := shows(on, dev); !is || err != nil || !seeks {
		return false, 0, false
	}
	info, err := os.Stat(path)
	if err != nil {
		return false, 0, false
	}
	size, err = seeker.Seek(0, io.SeekEnd)
	return !info.IsDir(), size, err == nil
}

// NodeGetVolumeStats says how full a volume is.
func (d *Driver) NodeGetVolumeStats(ctx context.Context, r *csi.NodeGetVolumeStatsRequest) (*csi.NodeGetVolumeStatsResponse, error) {
	raw, size, ok := d.inspect(r.GetVolumeId(), r.GetVolumePath())
	if !ok {
		v, dev, err := d.at(ctx, r.GetVolumeId(), r.GetVolumePath())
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
		return nil, fmt.Errorf("ask volume %s for its usage: %w", r.GetVolumeId(), err)
	}
	bytes := &csi.VolumeUsage{Unit: csi.VolumeUsage_BYTES, Total: int64(st.Blocks) * st.Bsize, Available: int64(st.Bavail) * st.Bsize, Used: int64(st.Blocks-st.Bfree) * st.Bsize}
	inodes := &csi.VolumeUsage{Unit: csi.VolumeUsage_INODES, Total: int64(st.Files), Available: int64(st.Ffree), Used: int64(st.Files - st.Ffree)}
	return &csi.NodeGetVolumeStatsResponse{Usage: []*csi.VolumeUsage{bytes, inodes}}, nil
}
