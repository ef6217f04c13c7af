package csidriver

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/container-storage-interface/spec/lib/go/csi"
	"github.com/moby/sys/mountinfo"
	"golang.org/x/sys/unix"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/wrapperspb"
)

// topology returns the topology segment that identifies this node.
func (d *Driver) topology() *csi.Topology {
	return &csi.Topology{Segments: map[string]string{d.cfg.Name + "/node": d.cfg.Node}}
}

func (d *Driver) GetPluginInfo(context.Context, *csi.GetPluginInfoRequest) (*csi.GetPluginInfoResponse, error) {
	return &csi.GetPluginInfoResponse{Name: d.cfg.Name, VendorVersion: "1.0.0"}, nil
}

func (d *Driver) GetPluginCapabilities(context.Context, *csi.GetPluginCapabilitiesRequest) (*csi.GetPluginCapabilitiesResponse, error) {
	r := &csi.GetPluginCapabilitiesResponse{}
	for _, t := range []csi.PluginCapability_Service_Type{csi.PluginCapability_Service_CONTROLLER_SERVICE, csi.PluginCapability_Service_VOLUME_ACCESSIBILITY_CONSTRAINTS} {
		r.Capabilities = append(r.Capabilities, &csi.PluginCapability{Type: &csi.PluginCapability_Service_{Service: &csi.PluginCapability_Service{Type: t}}})
	}
	return r, nil
}

func (d *Driver) Probe(context.Context, *csi.ProbeRequest) (*csi.ProbeResponse, error) {
	return &csi.ProbeResponse{Ready: wrapperspb.Bool(true)}, nil
}

// Fit sets the maximum number of volumes per node.
func (d *Driver) Fit(most int64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.cfg.Most = most
}

func (d *Driver) NodeGetInfo(context.Context, *csi.NodeGetInfoRequest) (*csi.NodeGetInfoResponse, error) {
	return &csi.NodeGetInfoResponse{NodeId: d.cfg.Node, MaxVolumesPerNode: d.cfg.Most, AccessibleTopology: d.topology()}, nil
}

func (d *Driver) NodeGetCapabilities(context.Context, *csi.NodeGetCapabilitiesRequest) (*csi.NodeGetCapabilitiesResponse, error) {
	r := &csi.NodeGetCapabilitiesResponse{}
	for _, t := range []csi.NodeServiceCapability_RPC_Type{
		csi.NodeServiceCapability_RPC_STAGE_UNSTAGE_VOLUME, csi.NodeServiceCapability_RPC_GET_VOLUME_STATS, csi.NodeServiceCapability_RPC_EXPAND_VOLUME,
		csi.NodeServiceCapability_RPC_SINGLE_NODE_MULTI_WRITER, csi.NodeServiceCapability_RPC_VOLUME_MOUNT_GROUP,
	} {
		if d.hasCapability(t) {
			r.Capabilities = append(r.Capabilities, &csi.NodeServiceCapability{Type: &csi.NodeServiceCapability_Rpc{Rpc: &csi.NodeServiceCapability_RPC{Type: t}}})
		}
	}
	return r, nil
}

// mountsOf returns the bind mounts of a volume's directory or, for a block volume, of its device file.
func (d *Driver) mountsOf(v *volume) ([]string, error) {
	if v.Block {
		return loopDeviceMounts(d.volumeDataPath(v.ID))
	}
	return bindMountsOf(d.volumeDataPath(v.ID))
}

func countMounts(path string) (int, error) {
	infos, err := mountinfo.GetMounts(mountinfo.SingleEntryFilter(path))
	return len(infos), err
}

func (d *Driver) NodeStageVolume(_ context.Context, r *csi.NodeStageVolumeRequest) (*csi.NodeStageVolumeResponse, error) {
	v, err := d.loadVolume(r.VolumeId)
	if err != nil {
		return nil, err
	}
	if r.StagingTargetPath == "" || r.VolumeCapability.GetAccessMode() == nil {
		d.recordViolation("NodeStageVolume %s without a path or an access mode", v.ID)
	}
	if v.Block != (r.VolumeCapability.GetBlock() != nil) {
		return nil, status.Errorf(codes.InvalidArgument, "volume %s is a device: %v", v.ID, v.Block)
	}
	if len(v.Attached) > 0 && !slices.Contains(v.Attached, d.cfg.Node) {
		d.recordViolation("NodeStageVolume %s on %s, attached to %v", v.ID, d.cfg.Node, v.Attached)
	}
	if info, err := os.Stat(r.StagingTargetPath); err != nil || !info.IsDir() {
		d.recordViolation("NodeStageVolume %s at %s, which is no directory", v.ID, r.StagingTargetPath)
	}
	if v.Block {
		return &csi.NodeStageVolumeResponse{}, nil // the device is made when it is published
	}
	if n, err := countMounts(r.StagingTargetPath); err != nil || n > 0 {
		return &csi.NodeStageVolumeResponse{}, err
	}
	return &csi.NodeStageVolumeResponse{}, bindMount(d.volumeDataPath(v.ID), r.StagingTargetPath, false)
}

func (d *Driver) NodeUnstageVolume(_ context.Context, r *csi.NodeUnstageVolumeRequest) (*csi.NodeUnstageVolumeResponse, error) {
	v, err := d.loadVolume(r.VolumeId)
	if err != nil {
		return nil, err
	}
	at, err := d.mountsOf(v)
	if err != nil {
		return nil, err
	}
	if i := slices.IndexFunc(at, func(p string) bool { return p != r.StagingTargetPath }); i >= 0 {
		d.recordViolation("NodeUnstageVolume %s while it is published at %s", v.ID, at[i])
	}
	return &csi.NodeUnstageVolumeResponse{}, unmount(r.StagingTargetPath)
}

func (d *Driver) NodePublishVolume(_ context.Context, r *csi.NodePublishVolumeRequest) (*csi.NodePublishVolumeResponse, error) {
	inline := r.VolumeContext["csi.storage.k8s.io/ephemeral"] == "true"
	v, err := d.loadVolume(r.VolumeId)
	if status.Code(err) == codes.NotFound && inline {
		v = &volume{ID: r.VolumeId, Inline: true}
		err = d.createVolumeFiles(v)
	}
	if err != nil {
		return nil, err
	}
	if d.hasCapability(csi.NodeServiceCapability_RPC_STAGE_UNSTAGE_VOLUME) && !v.Block && !inline {
		if n, err := countMounts(r.StagingTargetPath); err != nil || n != 1 {
			d.recordViolation("NodePublishVolume %s with %d mounts at its staging path %q: %v", v.ID, n, r.StagingTargetPath, err)
		}
	}
	if _, err := os.Stat(filepath.Dir(r.TargetPath)); err != nil {
		d.recordViolation("NodePublishVolume %s at %s, whose directory is not there", v.ID, r.TargetPath)
	}
	if n, err := countMounts(r.TargetPath); err != nil || n > 0 {
		return &csi.NodePublishVolumeResponse{}, err
	}
	source := d.volumeDataPath(v.ID)
	if v.Block {
		if err := os.WriteFile(r.TargetPath, nil, 0o600); err != nil {
			return nil, err
		}
		if source, err = ensureLoopDevice(source); err != nil {
			return nil, err
		}
	} else if err := os.MkdirAll(r.TargetPath, 0o750); err != nil {
		return nil, err
	}
	return &csi.NodePublishVolumeResponse{}, bindMount(source, r.TargetPath, r.Readonly)
}

func (d *Driver) NodeUnpublishVolume(_ context.Context, r *csi.NodeUnpublishVolumeRequest) (*csi.NodeUnpublishVolumeResponse, error) {
	v, err := d.loadVolume(r.VolumeId)
	if status.Code(err) == codes.NotFound { // an inline volume that has gone
		return &csi.NodeUnpublishVolumeResponse{}, unmount(r.TargetPath)
	}
	if err == nil {
		err = unmount(r.TargetPath)
	}
	if err == nil {
		err = os.Remove(r.TargetPath)
		if errors.Is(err, fs.ErrNotExist) {
			err = nil
		}
	}
	if err != nil {
		return nil, err
	}
	switch {
	case v.Inline:
		err = os.RemoveAll(d.volumeDir(v.ID))
	case v.Block:
		var at []string
		if at, err = d.mountsOf(v); err == nil && len(at) == 0 {
			err = detachLoopDevices(d.volumeDataPath(v.ID))
		}
	}
	return &csi.NodeUnpublishVolumeResponse{}, err
}

func (d *Driver) NodeExpandVolume(_ context.Context, r *csi.NodeExpandVolumeRequest) (*csi.NodeExpandVolumeResponse, error) {
	v, err := d.loadVolume(r.VolumeId)
	if err != nil {
		return nil, err
	}
	if n, err := countMounts(r.VolumePath); err != nil || n == 0 {
		d.recordViolation("NodeExpandVolume %s at %s, where it is not: %v", v.ID, r.VolumePath, err)
	}
	if want := r.GetCapacityRange().GetRequiredBytes(); want > v.Bytes {
		return nil, status.Errorf(codes.OutOfRange, "volume %s has %d bytes, and the node is to show %d", v.ID, v.Bytes, want)
	}
	if v.Block {
		err = resizeLoopDevices(d.volumeDataPath(v.ID))
	}
	return &csi.NodeExpandVolumeResponse{CapacityBytes: v.Bytes}, err
}

func (d *Driver) NodeGetVolumeStats(_ context.Context, r *csi.NodeGetVolumeStatsRequest) (*csi.NodeGetVolumeStatsResponse, error) {
	v, err := d.loadVolume(r.VolumeId)
	if err != nil {
		return nil, err
	}
	if n, err := countMounts(r.VolumePath); err != nil || n == 0 {
		return nil, status.Errorf(codes.NotFound, "volume %s is not at %s", v.ID, r.VolumePath)
	}
	out := &csi.NodeGetVolumeStatsResponse{Usage: []*csi.VolumeUsage{{Unit: csi.VolumeUsage_BYTES, Total: v.Bytes}}}
	if v.Block {
		return out, nil
	}
	var used, files int64
	err = filepath.WalkDir(d.volumeDataPath(v.ID), func(_ string, e fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		info, err := e.Info()
		if err != nil {
			return err
		}
		files++
		if !e.IsDir() {
			used += info.Size()
		}
		return nil
	})
	out.Usage[0].Used, out.Usage[0].Available = used, max(v.Bytes-used, 0)
	out.Usage = append(out.Usage, &csi.VolumeUsage{Unit: csi.VolumeUsage_INODES, Used: files, Total: 1 << 20, Available: 1<<20 - files})
	return out, err
}

func bindMount(source, target string, readOnly bool) error {
	if err := unix.Mount(source, target, "", unix.MS_BIND, ""); err != nil {
		return status.Errorf(codes.Internal, "bind %s to %s: %v", source, target, err)
	}
	if readOnly {
		return unix.Mount("", target, "", unix.MS_REMOUNT|unix.MS_BIND|unix.MS_RDONLY, "")
	}
	return nil
}

func unmount(path string) error {
	for {
		n, err := countMounts(path)
		if err != nil || n == 0 {
			return err
		}
		if err := unix.Unmount(path, 0); err != nil {
			return status.Errorf(codes.Internal, "unmount %s: %v", path, err)
		}
	}
}

// bindMountsOf returns the mount points whose root is exactly the directory path.
func bindMountsOf(path string) ([]string, error) {
	infos, err := mountinfo.GetMounts(nil)
	if err != nil {
		return nil, err
	}
	on, rel := (*mountinfo.Info)(nil), ""
	for _, m := range infos {
		r, ok := strings.CutPrefix(path, strings.TrimSuffix(m.Mountpoint, "/"))
		if ok && (r == "" || r[0] == '/') && (on == nil || len(m.Mountpoint) >= len(on.Mountpoint)) {
			on, rel = m, r
		}
	}
	var out []string
	for _, m := range infos {
		if on != nil && m.Major == on.Major && m.Minor == on.Minor && filepath.Clean(m.Root) == filepath.Join(on.Root, rel) && m.Mountpoint != path {
			out = append(out, m.Mountpoint)
		}
	}
	return out, nil
}
