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
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/timestamppb"
)

func (d *Driver) ControllerGetCapabilities(context.Context, *csi.ControllerGetCapabilitiesRequest) (*csi.ControllerGetCapabilitiesResponse, error) {
	r := &csi.ControllerGetCapabilitiesResponse{}
	for _, t := range []csi.ControllerServiceCapability_RPC_Type{
		csi.ControllerServiceCapability_RPC_CREATE_DELETE_VOLUME, csi.ControllerServiceCapability_RPC_PUBLISH_UNPUBLISH_VOLUME,
		csi.ControllerServiceCapability_RPC_EXPAND_VOLUME, csi.ControllerServiceCapability_RPC_CREATE_DELETE_SNAPSHOT,
		csi.ControllerServiceCapability_RPC_SINGLE_NODE_MULTI_WRITER,
	} {
		r.Capabilities = append(r.Capabilities, &csi.ControllerServiceCapability{Type: &csi.ControllerServiceCapability_Rpc{Rpc: &csi.ControllerServiceCapability_RPC{Type: t}}})
	}
	return r, nil
}

func idForName(name string) string {
	return strings.NewReplacer("/", "_", "\x00", "_").Replace("v-" + name)
}

func (d *Driver) CreateVolume(_ context.Context, r *csi.CreateVolumeRequest) (*csi.CreateVolumeResponse, error) {
	if r.Name == "" || len(r.VolumeCapabilities) == 0 {
		return nil, status.Error(codes.InvalidArgument, "a volume needs a name and capabilities")
	}
	bytes := max(r.GetCapacityRange().GetRequiredBytes(), 1<<20)
	id := idForName(r.Name)
	v, err := d.loadVolume(id)
	switch {
	case err == nil && v.Bytes != bytes:
		return nil, status.Errorf(codes.AlreadyExists, "volume %s is there with %d bytes", id, v.Bytes)
	case status.Code(err) == codes.NotFound:
		v = &volume{ID: id, Name: r.Name, Bytes: bytes, Snapshot: r.GetVolumeContentSource().GetSnapshot().GetSnapshotId(),
			Block: slices.ContainsFunc(r.VolumeCapabilities, func(c *csi.VolumeCapability) bool { return c.GetBlock() != nil })}
		if err = d.createVolumeFiles(v); err == nil && v.Snapshot != "" {
			err = d.copyVolumeData(filepath.Join(d.cfg.Dir, "snapshots", v.Snapshot), d.volumeDataPath(id), v.Block)
		}
	}
	if err != nil {
		return nil, err
	}
	return &csi.CreateVolumeResponse{Volume: &csi.Volume{VolumeId: id, CapacityBytes: v.Bytes, ContentSource: r.VolumeContentSource,
		AccessibleTopology: []*csi.Topology{d.topology()}}}, nil
}

func (d *Driver) copyVolumeData(from, to string, file bool) error {
	if _, err := os.Stat(from); errors.Is(err, fs.ErrNotExist) {
		return status.Errorf(codes.NotFound, "there is no %s", filepath.Base(from))
	}
	if err := os.RemoveAll(to); err != nil {
		return err
	}
	if !file {
		return os.CopyFS(to, os.DirFS(from))
	}
	b, err := os.ReadFile(from)
	if err != nil {
		return err
	}
	return os.WriteFile(to, b, 0o600)
}

func (d *Driver) DeleteVolume(_ context.Context, r *csi.DeleteVolumeRequest) (*csi.DeleteVolumeResponse, error) {
	v, err := d.loadVolume(r.VolumeId)
	if status.Code(err) == codes.NotFound {
		return &csi.DeleteVolumeResponse{}, nil
	}
	if err != nil {
		return nil, err
	}
	at, err := d.mountsOf(v)
	if err != nil {
		return nil, err
	}
	if len(at) > 0 {
		d.recordViolation("DeleteVolume %s while it is at %s", v.ID, at[0])
		return nil, status.Errorf(codes.FailedPrecondition, "volume %s is in use", v.ID)
	}
	return &csi.DeleteVolumeResponse{}, os.RemoveAll(d.volumeDir(v.ID))
}

func (d *Driver) ControllerPublishVolume(_ context.Context, r *csi.ControllerPublishVolumeRequest) (*csi.ControllerPublishVolumeResponse, error) {
	v, err := d.loadVolume(r.VolumeId)
	if err != nil {
		return nil, err
	}
	if len(v.Attached) > 0 && !slices.Contains(v.Attached, r.NodeId) {
		d.recordViolation("ControllerPublishVolume %s to %s while it is attached to %v", v.ID, r.NodeId, v.Attached)
	}
	if !slices.Contains(v.Attached, r.NodeId) {
		v.Attached = append(v.Attached, r.NodeId)
	}
	return &csi.ControllerPublishVolumeResponse{PublishContext: map[string]string{"attached": r.NodeId}}, d.saveVolume(v)
}

func (d *Driver) ControllerUnpublishVolume(_ context.Context, r *csi.ControllerUnpublishVolumeRequest) (*csi.ControllerUnpublishVolumeResponse, error) {
	v, err := d.loadVolume(r.VolumeId)
	if status.Code(err) == codes.NotFound {
		return &csi.ControllerUnpublishVolumeResponse{}, nil
	}
	if err != nil {
		return nil, err
	}
	if at, err := d.mountsOf(v); err != nil || len(at) > 0 {
		d.recordViolation("ControllerUnpublishVolume %s while it is at %v: %v", v.ID, at, err)
	}
	v.Attached = slices.DeleteFunc(v.Attached, func(n string) bool { return n == r.NodeId || r.NodeId == "" })
	return &csi.ControllerUnpublishVolumeResponse{}, d.saveVolume(v)
}

func (d *Driver) ValidateVolumeCapabilities(_ context.Context, r *csi.ValidateVolumeCapabilitiesRequest) (*csi.ValidateVolumeCapabilitiesResponse, error) {
	if _, err := d.loadVolume(r.VolumeId); err != nil {
		return nil, err
	}
	return &csi.ValidateVolumeCapabilitiesResponse{Confirmed: &csi.ValidateVolumeCapabilitiesResponse_Confirmed{VolumeCapabilities: r.VolumeCapabilities}}, nil
}

func (d *Driver) ControllerExpandVolume(_ context.Context, r *csi.ControllerExpandVolumeRequest) (*csi.ControllerExpandVolumeResponse, error) {
	v, err := d.loadVolume(r.VolumeId)
	if err != nil {
		return nil, err
	}
	v.Bytes = max(v.Bytes, r.GetCapacityRange().GetRequiredBytes())
	if v.Block {
		err = os.Truncate(d.volumeDataPath(v.ID), v.Bytes)
	}
	return &csi.ControllerExpandVolumeResponse{CapacityBytes: v.Bytes, NodeExpansionRequired: true}, errors.Join(err, d.saveVolume(v))
}

func (d *Driver) CreateSnapshot(_ context.Context, r *csi.CreateSnapshotRequest) (*csi.CreateSnapshotResponse, error) {
	v, err := d.loadVolume(r.SourceVolumeId)
	if err != nil {
		return nil, err
	}
	id := idForName(r.Name)
	at := filepath.Join(d.cfg.Dir, "snapshots", id)
	info, err := os.Stat(at)
	if errors.Is(err, fs.ErrNotExist) {
		if err = d.copyVolumeData(d.volumeDataPath(v.ID), at, v.Block); err == nil {
			info, err = os.Stat(at)
		}
	}
	if err != nil {
		return nil, err
	}
	return &csi.CreateSnapshotResponse{Snapshot: &csi.Snapshot{SnapshotId: id, SourceVolumeId: v.ID, SizeBytes: v.Bytes, CreationTime: timestamppb.New(info.ModTime()), ReadyToUse: true}}, nil
}

func (d *Driver) DeleteSnapshot(_ context.Context, r *csi.DeleteSnapshotRequest) (*csi.DeleteSnapshotResponse, error) {
	if r.SnapshotId == "" || filepath.Base(r.SnapshotId) != r.SnapshotId {
		return nil, status.Errorf(codes.InvalidArgument, "%q is no snapshot of this driver", r.SnapshotId)
	}
	return &csi.DeleteSnapshotResponse{}, os.RemoveAll(filepath.Join(d.cfg.Dir, "snapshots", r.SnapshotId))
}
