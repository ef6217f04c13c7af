package driver

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/container-storage-interface/spec/lib/go/csi"
	"google.golang.org/protobuf/types/known/timestamppb"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/tripod-cluster/tripod/api/disks"
	"github.com/tripod-cluster/tripod/features/disks/filesystem"
)

// ControllerGetCapabilities returns the controller operations that the driver supports.
func (d *Driver) ControllerGetCapabilities(context.Context, *csi.ControllerGetCapabilitiesRequest) (*csi.ControllerGetCapabilitiesResponse, error) {
	res := &csi.ControllerGetCapabilitiesResponse{}
	for _, t := range []csi.ControllerServiceCapability_RPC_Type{
		csi.ControllerServiceCapability_RPC_CREATE_DELETE_VOLUME, csi.ControllerServiceCapability_RPC_EXPAND_VOLUME,
		csi.ControllerServiceCapability_RPC_CREATE_DELETE_SNAPSHOT, csi.ControllerServiceCapability_RPC_CLONE_VOLUME,
		csi.ControllerServiceCapability_RPC_LIST_VOLUMES, csi.ControllerServiceCapability_RPC_LIST_SNAPSHOTS, csi.ControllerServiceCapability_RPC_GET_SNAPSHOT,
		csi.ControllerServiceCapability_RPC_GET_CAPACITY, csi.ControllerServiceCapability_RPC_SINGLE_NODE_MULTI_WRITER,
	} {
		res.Capabilities = append(res.Capabilities, &csi.ControllerServiceCapability{
			Type: &csi.ControllerServiceCapability_Rpc{Rpc: &csi.ControllerServiceCapability_RPC{Type: t}}})
	}
	return res, nil
}

// accessType is the volume mode and file system that a request's capabilities specify.
type accessType struct {
	rawBlock bool
	fsType   string // empty if any file system is acceptable
}

func accessTypeOf(caps []*csi.VolumeCapability) (s accessType, err error) {
	if len(caps) == 0 {
		return s, disks.Errorf(disks.InvalidArgument, "the volume's capabilities are missing")
	}
	for i, c := range caps {
		switch m := c.GetAccessMode().GetMode(); m {
		case csi.VolumeCapability_AccessMode_SINGLE_NODE_WRITER, csi.VolumeCapability_AccessMode_SINGLE_NODE_READER_ONLY,
			csi.VolumeCapability_AccessMode_SINGLE_NODE_SINGLE_WRITER, csi.VolumeCapability_AccessMode_SINGLE_NODE_MULTI_WRITER:
		case csi.VolumeCapability_AccessMode_UNKNOWN:
			return s, disks.Errorf(disks.InvalidArgument, "the access mode is missing")
		default:
			return s, disks.Errorf(disks.InvalidArgument, "access mode %s is not supported: a local volume can be used only by pods on its node", m)
		}
		raw := c.GetBlock() != nil
		if !raw && c.GetMount() == nil {
			return s, disks.Errorf(disks.InvalidArgument, "the access type is missing: specify mount or block")
		}
		fs := c.GetMount().GetFsType()
		if i > 0 && (raw != s.rawBlock || fs != "" && s.fsType != "" && fs != s.fsType) {
			return s, disks.Errorf(disks.InvalidArgument, "the volume capabilities conflict: specify either one file system or block access")
		}
		s = accessType{rawBlock: raw, fsType: cmp.Or(fs, s.fsType)}
	}
	return s, nil
}

// parseParameters validates StorageClass parameters and returns the pool and file system that they select.
func parseParameters(p map[string]string) (pool, fs string, err error) {
	for k, v := range p {
		switch {
		case k == disks.ParameterPool:
			pool = v
		case k == disks.ParameterFSType, k == "fstype":
			fs = v
		case k == disks.ParameterCluster, strings.HasPrefix(k, "csi.storage.k8s.io/"): // these identify the owner
		default:
			return "", "", disks.Errorf(disks.InvalidArgument, "parameter %q is not one of %s, %s", k, disks.ParameterPool, disks.ParameterFSType)
		}
	}
	return pool, fs, nil
}

func parseCapacityRange(r *csi.CapacityRange) (size, limit int64, err error) {
	size, limit = r.GetRequiredBytes(), r.GetLimitBytes()
	if size < 0 || limit < 0 || limit > 0 && size > limit {
		return 0, 0, disks.Errorf(disks.OutOfRange, "invalid capacity range from %d to %d bytes", size, limit)
	}
	return size, limit, nil
}

// inTopology reports whether the topology list is empty or includes this node.
func (d *Driver) inTopology(t []*csi.Topology) bool {
	return len(t) == 0 || slices.ContainsFunc(t, func(t *csi.Topology) bool { return t.GetSegments()[disks.TopologyKey] == d.cfg.Node })
}

func (d *Driver) topology() *csi.Topology {
	return &csi.Topology{Segments: map[string]string{disks.TopologyKey: d.cfg.Node}}
}

// CreateVolume creates a volume and its file system.
func (d *Driver) CreateVolume(ctx context.Context, r *csi.CreateVolumeRequest) (*csi.CreateVolumeResponse, error) {
	spec := disks.VolumeSpec{}
	var err error
	if spec.Name, err = sanitizeName(r.GetName()); err != nil {
		return nil, err
	}
	want, err := accessTypeOf(r.GetVolumeCapabilities())
	if err != nil {
		return nil, err
	}
	pool, fs, err := parseParameters(r.GetParameters())
	if err != nil {
		return nil, err
	}
	spec.Owner.Cluster = r.GetParameters()[disks.ParameterCluster]
	if claim := r.GetParameters()[disks.ParameterClaim]; claim != "" {
		spec.Owner.Claim = r.GetParameters()[disks.ParameterNamespace] + "/" + claim
	}
	if len(r.GetMutableParameters()) > 0 {
		return nil, disks.Errorf(disks.InvalidArgument, "volumes of %s have no mutable parameters", disks.Driver)
	}
	if spec.Size, spec.Limit, err = parseCapacityRange(r.GetCapacityRange()); err != nil {
		return nil, err
	}
	if !d.inTopology(r.GetAccessibilityRequirements().GetRequisite()) {
		return nil, disks.Errorf(disks.ResourceExhausted, "node %s is not in the requisite topology", d.cfg.Node)
	}
	src := r.GetVolumeContentSource()
	from := cmp.Or(src.GetSnapshot().GetSnapshotId(), src.GetVolume().GetVolumeId())
	if src != nil {
		sourcePool, name, err := disks.ParseHandle(from)
		if err != nil {
			return nil, disks.Errorf(disks.NotFound, "copy %s: %w", from, err)
		}
		if pool != "" && pool != sourcePool {
			return nil, disks.Errorf(disks.InvalidArgument, "source %s is not in pool %s: a copy must be in the same pool as its source", from, pool)
		}
		pool = sourcePool
		if src.GetSnapshot() != nil {
			spec.From.Snapshot = name
		} else {
			spec.From.Volume = name
		}
	}
	b, err := d.pool(pool)
	if err != nil {
		return nil, err
	}
	// After a restore of the cluster, a PVC can ask again for the volume that it had before it was deleted.
	if _, err := existingVolume(ctx, b, disks.Handle(cmp.Or(pool, disks.DefaultPool), spec.Name)); err != nil && disks.CodeOf(err) != disks.NotFound {
		return nil, err
	}
	if !want.rawBlock {
		if spec.FSType, err = fsType(b, spec, cmp.Or(want.fsType, fs)); err != nil {
			return nil, err
		}
	}
	v, err := b.Create(ctx, spec)
	if err != nil {
		return nil, err
	}
	return &csi.CreateVolumeResponse{Volume: &csi.Volume{VolumeId: disks.Handle(cmp.Or(pool, disks.DefaultPool), v.Name), CapacityBytes: v.Size, ContentSource: src,
		AccessibleTopology: []*csi.Topology{d.topology()}}}, nil
}

// fsType chooses the file system of a new volume. In order of preference, it is the requested one, the one that an
// earlier attempt created, the source's, or this host's default.
func fsType(b disks.Backend, spec disks.VolumeSpec, requested string) (string, error) {
	if requested != "" {
		return requested, filesystem.Usable(requested)
	}
	if v, err := b.Volume(spec.Name); err == nil && v.FSType != "" {
		return v.FSType, nil
	}
	if spec.From.Volume != "" {
		v, err := b.Volume(spec.From.Volume)
		return v.FSType, err
	}
	if spec.From.Snapshot != "" {
		s, err := b.Snapshot(spec.From.Snapshot)
		return s.FSType, err
	}
	return filesystem.Default(spec.Size), nil
}

// DeleteVolume erases a volume, without the trash. A malformed volume ID counts as already deleted.
func (d *Driver) DeleteVolume(ctx context.Context, r *csi.DeleteVolumeRequest) (*csi.DeleteVolumeResponse, error) {
	return d.deleteVolumeWith(ctx, r, disks.Backend.Delete)
}

func (d *Driver) deleteIfNeverWritten(ctx context.Context, r *csi.DeleteVolumeRequest) (*csi.DeleteVolumeResponse, error) {
	return d.deleteVolumeWith(ctx, r, disks.Backend.DeleteUntouched)
}

func (d *Driver) deleteVolumeWith(ctx context.Context, r *csi.DeleteVolumeRequest, deleteFunc func(disks.Backend, context.Context, string) error) (*csi.DeleteVolumeResponse, error) {
	b, name, err := d.resolveHandle(r.GetVolumeId())
	if disks.CodeOf(err) == disks.NotFound {
		return &csi.DeleteVolumeResponse{}, nil
	}
	if err != nil {
		return nil, err
	}
	return &csi.DeleteVolumeResponse{}, deleteFunc(b, ctx, name)
}

// ControllerExpandVolume expands a volume. NodeExpandVolume then resizes its file system.
func (d *Driver) ControllerExpandVolume(ctx context.Context, r *csi.ControllerExpandVolumeRequest) (*csi.ControllerExpandVolumeResponse, error) {
	b, name, err := d.resolveHandle(r.GetVolumeId())
	if err != nil {
		return nil, err
	}
	if r.GetCapacityRange() == nil {
		return nil, disks.Errorf(disks.InvalidArgument, "the new size is missing")
	}
	size, limit, err := parseCapacityRange(r.GetCapacityRange())
	if err != nil {
		return nil, err
	}
	v, err := b.Grow(ctx, name, size, limit)
	if disks.CodeOf(err) == disks.NotFound {
		err = d.missingVolumeError(ctx, b, r.GetVolumeId())
	}
	if err != nil {
		return nil, err
	}
	return &csi.ControllerExpandVolumeResponse{CapacityBytes: v.Size, NodeExpansionRequired: v.FSType != ""}, nil
}

// ValidateVolumeCapabilities reports whether a volume supports the given capabilities.
func (d *Driver) ValidateVolumeCapabilities(_ context.Context, r *csi.ValidateVolumeCapabilitiesRequest) (*csi.ValidateVolumeCapabilitiesResponse, error) {
	b, name, err := d.resolveHandle(r.GetVolumeId())
	if err != nil {
		return nil, err
	}
	if len(r.GetVolumeCapabilities()) == 0 {
		return nil, disks.Errorf(disks.InvalidArgument, "the volume's capabilities are missing")
	}
	v, err := b.Volume(name)
	if err != nil {
		return nil, err
	}
	want, err := accessTypeOf(r.GetVolumeCapabilities())
	if err == nil && (want.rawBlock != (v.FSType == "") || want.fsType != "" && want.fsType != v.FSType) {
		err = disks.Errorf(disks.InvalidArgument, "the volume has %s", describeVolumeFormat(v.FSType))
	}
	if err != nil {
		return &csi.ValidateVolumeCapabilitiesResponse{Message: err.Error()}, nil
	}
	return &csi.ValidateVolumeCapabilitiesResponse{Confirmed: &csi.ValidateVolumeCapabilitiesResponse_Confirmed{
		VolumeContext: r.GetVolumeContext(), VolumeCapabilities: r.GetVolumeCapabilities(), Parameters: r.GetParameters()}}, nil
}

func describeVolumeFormat(fs string) string {
	if fs == "" {
		return "raw blocks"
	}
	return "the file system " + fs
}

// GetCapacity returns the space that is available for new volumes.
func (d *Driver) GetCapacity(ctx context.Context, r *csi.GetCapacityRequest) (*csi.GetCapacityResponse, error) {
	pool, fs, err := parseParameters(r.GetParameters())
	if err != nil {
		return nil, err
	}
	if t := r.GetAccessibleTopology(); t != nil && !d.inTopology([]*csi.Topology{t}) {
		return &csi.GetCapacityResponse{}, nil
	}
	if len(r.GetVolumeCapabilities()) > 0 {
		want, err := accessTypeOf(r.GetVolumeCapabilities())
		if err != nil {
			return nil, err
		}
		fs = cmp.Or(want.fsType, fs)
	}
	b, err := d.pool(pool)
	if err != nil {
		return nil, err
	}
	p := b.Pool(ctx)
	if p.Method == disks.None {
		return &csi.GetCapacityResponse{}, nil
	}
	return &csi.GetCapacityResponse{AvailableCapacity: p.Free, MaximumVolumeSize: wrapperspb.Int64(p.Largest), MinimumVolumeSize: wrapperspb.Int64(filesystem.Smallest(fs))}, nil
}

// paginate implements CSI pagination over sorted handles. It returns the bounds of at most maxEntries entries after token,
// and the next token.
func paginate(handles []string, token string, maxEntries int32) (from, to int, next string, err error) {
	if token != "" {
		if _, _, err := disks.ParseHandle(token); err != nil {
			return 0, 0, "", disks.Errorf(disks.Aborted, "invalid starting token %q: restart the listing", token)
		}
		var found bool
		if from, found = slices.BinarySearch(handles, token); found {
			from++
		}
	}
	if maxEntries < 0 {
		return 0, 0, "", disks.Errorf(disks.InvalidArgument, "invalid max_entries %d: it must not be negative", maxEntries)
	}
	to = len(handles)
	if maxEntries > 0 && to-from > int(maxEntries) {
		to = from + int(maxEntries)
		next = handles[to-1]
	}
	return from, to, next, nil
}

// ListVolumes lists the volumes of all pools. It fails if any pool is unavailable.
func (d *Driver) ListVolumes(_ context.Context, r *csi.ListVolumesRequest) (*csi.ListVolumesResponse, error) {
	all := map[string]disks.Volume{}
	for _, pool := range d.poolNames() {
		vs, err := d.cfg.Pools[pool].Volumes()
		if err != nil {
			return nil, err
		}
		for _, v := range vs {
			all[disks.Handle(pool, v.Name)] = v
		}
	}
	handles := sortedKeys(all)
	from, to, next, err := paginate(handles, r.GetStartingToken(), r.GetMaxEntries())
	if err != nil {
		return nil, err
	}
	res := &csi.ListVolumesResponse{NextToken: next}
	for _, h := range handles[from:to] {
		res.Entries = append(res.Entries, &csi.ListVolumesResponse_Entry{Volume: &csi.Volume{VolumeId: h, CapacityBytes: all[h].Size, AccessibleTopology: []*csi.Topology{d.topology()}}})
	}
	return res, nil
}

// CreateSnapshot creates a snapshot of a volume.
func (d *Driver) CreateSnapshot(ctx context.Context, r *csi.CreateSnapshotRequest) (*csi.CreateSnapshotResponse, error) {
	name, err := sanitizeName(r.GetName())
	if err != nil {
		return nil, err
	}
	b, volume, err := d.resolveHandle(r.GetSourceVolumeId())
	if err != nil {
		return nil, err
	}
	pool, _, _ := disks.ParseHandle(r.GetSourceVolumeId())
	for k := range r.GetParameters() {
		if !strings.HasPrefix(k, "csi.storage.k8s.io/") {
			return nil, disks.Errorf(disks.InvalidArgument, "unknown parameter %q: snapshots of %s take no parameters", k, disks.Driver)
		}
	}
	// Snapshot names are unique across all pools.
	for _, other := range d.poolNames() {
		if other == pool {
			continue
		}
		if _, err := d.cfg.Pools[other].Snapshot(name); err == nil {
			return nil, disks.Errorf(disks.AlreadyExists, "pool %s has a snapshot %s of another volume", other, name)
		}
	}
	s, err := b.Snap(ctx, name, volume)
	if disks.CodeOf(err) == disks.NotFound {
		err = d.missingVolumeError(ctx, b, r.GetSourceVolumeId())
	}
	if err != nil {
		return nil, err
	}
	return &csi.CreateSnapshotResponse{Snapshot: toCSISnapshot(pool, s)}, nil
}

func toCSISnapshot(pool string, s disks.Snapshot) *csi.Snapshot {
	return &csi.Snapshot{SnapshotId: disks.Handle(pool, s.Name), SourceVolumeId: disks.Handle(pool, s.Volume), SizeBytes: s.Size, CreationTime: timestamppb.New(s.Created), ReadyToUse: true}
}

// GetSnapshot returns the snapshot with the given ID.
func (d *Driver) GetSnapshot(_ context.Context, r *csi.GetSnapshotRequest) (*csi.GetSnapshotResponse, error) {
	b, name, err := d.resolveHandle(r.GetSnapshotId())
	if err != nil {
		return nil, err
	}
	s, err := b.Snapshot(name)
	if err != nil {
		return nil, err
	}
	pool, _, _ := disks.ParseHandle(r.GetSnapshotId())
	return &csi.GetSnapshotResponse{Snapshot: toCSISnapshot(pool, s)}, nil
}

// DeleteSnapshot deletes a snapshot.
func (d *Driver) DeleteSnapshot(ctx context.Context, r *csi.DeleteSnapshotRequest) (*csi.DeleteSnapshotResponse, error) {
	b, name, err := d.resolveHandle(r.GetSnapshotId())
	if disks.CodeOf(err) == disks.NotFound {
		return &csi.DeleteSnapshotResponse{}, nil
	}
	if err != nil {
		return nil, err
	}
	return &csi.DeleteSnapshotResponse{}, b.Unsnap(ctx, name)
}

// ListSnapshots lists the snapshots of all pools, as ListVolumes does.
func (d *Driver) ListSnapshots(_ context.Context, r *csi.ListSnapshotsRequest) (*csi.ListSnapshotsResponse, error) {
	all := map[string]*csi.Snapshot{}
	for _, pool := range d.poolNames() {
		list, err := d.cfg.Pools[pool].Snapshots()
		if err != nil {
			return nil, err
		}
		for _, s := range list {
			got := toCSISnapshot(pool, s)
			if id, sourceID := r.GetSnapshotId(), r.GetSourceVolumeId(); (id == "" || id == got.SnapshotId) && (sourceID == "" || sourceID == got.SourceVolumeId) {
				all[got.SnapshotId] = got
			}
		}
	}
	handles := sortedKeys(all)
	from, to, next, err := paginate(handles, r.GetStartingToken(), r.GetMaxEntries())
	if err != nil {
		return nil, err
	}
	res := &csi.ListSnapshotsResponse{NextToken: next}
	for _, h := range handles[from:to] {
		res.Entries = append(res.Entries, &csi.ListSnapshotsResponse_Entry{Snapshot: all[h]})
	}
	return res, nil
}
