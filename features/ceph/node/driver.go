package node

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/container-storage-interface/spec/lib/go/csi"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/tripod-cluster/tripod/api/cephapi"
	"github.com/tripod-cluster/tripod/api/disks"
	"github.com/tripod-cluster/tripod/nodeagent/mounts"
)

// sharedMountOptions are all that a shared volume accepts. Options such as recover_session would evade the blocklist.
var sharedMountOptions = []string{"ro", "nosuid", "nodev", "noexec", "noatime", "nodiratime"}

// driver is the CSI node service. An error without a gRPC code makes the node agent repeat or undo the call.
type driver struct {
	csi.UnimplementedNodeServer
	*attachments
	locks disks.NameLocks
	// serving ends when noded stops.
	serving context.Context
}

// stageTimeout limits a mount, which continues when its call has timed out. Checking a large file system takes long.
const stageTimeout = time.Hour

func stageKey(target string) taskKey { return taskKey{kind: "stage", target: target} }

func (d *driver) NodeGetInfo(context.Context, *csi.NodeGetInfoRequest) (*csi.NodeGetInfoResponse, error) {
	return &csi.NodeGetInfoResponse{NodeId: d.node, AccessibleTopology: &csi.Topology{Segments: map[string]string{cephapi.ClientLabel: "true"}}}, nil
}

func (d *driver) NodeGetCapabilities(context.Context, *csi.NodeGetCapabilitiesRequest) (*csi.NodeGetCapabilitiesResponse, error) {
	response := &csi.NodeGetCapabilitiesResponse{}
	for _, t := range []csi.NodeServiceCapability_RPC_Type{csi.NodeServiceCapability_RPC_STAGE_UNSTAGE_VOLUME, csi.NodeServiceCapability_RPC_EXPAND_VOLUME} {
		response.Capabilities = append(response.Capabilities, &csi.NodeServiceCapability{Type: &csi.NodeServiceCapability_Rpc{Rpc: &csi.NodeServiceCapability_RPC{Type: t}}})
	}
	return response, nil
}

// withTarget calls f with the attachment at a staging path, or nil. Its errors say that something may be left to undo.
func (d *driver) withTarget(ctx context.Context, target string, f func(*attachment) error) error {
	err := d.withLockedTarget(ctx, target, f)
	if errors.Is(err, errStillWriting) {
		return status.Error(codes.Aborted, err.Error()) // A shutdown waits for this code.
	}
	if _, isStatus := status.FromError(err); !isStatus {
		return status.Error(codes.Unavailable, err.Error())
	}
	return err
}

func (d *driver) withLockedTarget(ctx context.Context, target string, f func(*attachment) error) error {
	unlock, err := d.locks.Take(ctx, "mounted or unmounted", "", target)
	if err != nil {
		return err
	}
	defer unlock()
	a, err := d.at(target)
	if err != nil {
		return err
	}
	return f(a)
}

func specOf(pool string, capability *csi.VolumeCapability) (mountSpec, error) {
	spec := mountSpec{rawBlock: capability.GetBlock() != nil, fsType: capability.GetMount().GetFsType()}
	spec.options = strings.FieldsFunc(strings.Join(capability.GetMount().GetMountFlags(), ","), func(r rune) bool { return r == ',' || r == ' ' })
	mode := capability.GetAccessMode().GetMode()
	if pool == cephapi.Replicated && (mode == csi.VolumeCapability_AccessMode_MULTI_NODE_MULTI_WRITER || mode == csi.VolumeCapability_AccessMode_MULTI_NODE_READER_ONLY) {
		return spec, errors.New("only one node at a time can use a replicated volume: give its PV the access mode ReadWriteOnce")
	}
	if pool == cephapi.Shared && (spec.rawBlock || slices.ContainsFunc(spec.options, func(o string) bool { return !slices.Contains(sharedMountOptions, o) })) {
		return spec, fmt.Errorf("a shared volume is a file system, and supports only the mount options %s: correct its PV", strings.Join(sharedMountOptions, ", "))
	}
	return spec, nil
}

func (d *driver) NodeStageVolume(ctx context.Context, r *csi.NodeStageVolumeRequest) (*csi.NodeStageVolumeResponse, error) {
	pool, volume, err := cephapi.ParseHandle(r.GetVolumeId())
	spec, specErr := specOf(pool, r.GetVolumeCapability())
	if err := errors.Join(err, specErr); err != nil {
		return nil, status.Error(codes.InvalidArgument, err.Error())
	}
	target := r.GetStagingTargetPath()
	staging := d.tasks.start(d.serving, stageKey(target), func(background context.Context) error {
		background, cancel := context.WithTimeout(background, stageTimeout)
		defer cancel()
		err := d.stage(background, pool, volume, target, spec)
		if err != nil && ctx.Err() != nil && !errors.Is(background.Err(), context.Canceled) {
			d.log.Warn("cannot mount a volume on Ceph", "volume", volume, "err", err)
		}
		return err
	})
	return &csi.NodeStageVolumeResponse{}, staging.wait(ctx)
}

func (d *driver) stage(ctx context.Context, pool, volume, target string, spec mountSpec) error {
	return d.withTarget(ctx, target, func(old *attachment) error {
		if mounted, err := mounts.Is(target); err != nil || old != nil && old.Ready && !old.Closing && (mounted || spec.rawBlock && old.mapping() != "") {
			return err
		}
		if old != nil {
			if err := d.disconnect(ctx, old); err != nil {
				return err
			}
		}
		if pool == cephapi.Replicated {
			if err := checkRBDSupport(ctx); err != nil {
				return err
			}
		}
		a, err := d.begin(pool, volume, target)
		if err != nil {
			return err
		}
		access, err := d.requestAccess(ctx, a)
		if err == nil {
			err = d.connect(ctx, a, access, spec)
		}
		if err != nil && ctx.Err() == nil { // After a timeout, a program may still be running. The next call cleans up.
			err = errors.Join(err, d.disconnect(ctx, a))
		}
		return err
	})
}

func (d *driver) NodeUnstageVolume(ctx context.Context, r *csi.NodeUnstageVolumeRequest) (*csi.NodeUnstageVolumeResponse, error) {
	d.tasks.stop(ctx, stageKey(r.GetStagingTargetPath()))
	return &csi.NodeUnstageVolumeResponse{}, d.withTarget(ctx, r.GetStagingTargetPath(), func(a *attachment) error {
		if a == nil {
			return nil
		}
		return d.disconnect(ctx, a)
	})
}

func (d *driver) NodePublishVolume(ctx context.Context, r *csi.NodePublishVolumeRequest) (*csi.NodePublishVolumeResponse, error) {
	source, target := r.GetStagingTargetPath(), r.GetTargetPath()
	return &csi.NodePublishVolumeResponse{}, d.withTarget(ctx, source, func(a *attachment) error {
		if a == nil || !a.Ready || a.Closing {
			return fmt.Errorf("the volume %s is not staged", r.GetVolumeId())
		}
		spec, err := specOf(a.Pool, r.GetVolumeCapability())
		if err := errors.Join(err, d.check(ctx, a)); err != nil {
			return err
		}
		if err := a.bind(source, target, spec.rawBlock); err != nil {
			return err
		}
		if r.GetReadonly() {
			spec.options = append(spec.options, "ro")
		}
		return mounts.Restrict(target, spec.options)
	})
}

// bind mounts the staged directory, or the device of a raw block volume, at target, unless that is a mount point already.
func (a *attachment) bind(staged, target string, rawBlock bool) error {
	if mounted, err := mounts.Is(target); err != nil || mounted {
		return err
	}
	if rawBlock {
		if err := os.WriteFile(target, nil, 0o600); err != nil {
			return err
		}
		return mounts.Bind(a.device(), target, true)
	}
	if err := os.MkdirAll(target, 0o750); err != nil {
		return err
	}
	return mounts.Bind(staged, target, true)
}

func (d *driver) NodeUnpublishVolume(ctx context.Context, r *csi.NodeUnpublishVolumeRequest) (*csi.NodeUnpublishVolumeResponse, error) {
	if err := unmountAndRemove(ctx, r.GetTargetPath()); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, status.Error(codes.Unavailable, err.Error())
	}
	return &csi.NodeUnpublishVolumeResponse{}, nil
}

func unmountAndRemove(ctx context.Context, path string) error {
	dir, err := filepath.EvalSymlinks(filepath.Dir(path))
	if err != nil {
		return err
	}
	target := filepath.Join(dir, filepath.Base(path))
	if err := mounts.Unmount(ctx, target, unmountWait); err != nil {
		return err
	}
	return os.Remove(target)
}

func (d *driver) NodeExpandVolume(ctx context.Context, r *csi.NodeExpandVolumeRequest) (*csi.NodeExpandVolumeResponse, error) {
	response := &csi.NodeExpandVolumeResponse{}
	return response, d.withTarget(ctx, r.GetStagingTargetPath(), func(a *attachment) (err error) {
		if a != nil && a.Pool == cephapi.Replicated && r.GetVolumeCapability().GetBlock() == nil {
			response.CapacityBytes, err = a.growFileSystem(ctx, r.GetCapacityRange().GetRequiredBytes())
		}
		return err
	})
}
