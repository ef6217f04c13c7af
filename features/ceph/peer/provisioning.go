package peer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/container-storage-interface/spec/lib/go/csi"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/tripod-cluster/tripod/api/cephapi"
	"github.com/tripod-cluster/tripod/api/disks"
	"github.com/tripod-cluster/tripod/features/ceph"
	"github.com/tripod-cluster/tripod/features/disks/filesystem"
)

const (
	// changeTimeout limits a change that has outlasted its call, such as the copy of a large volume.
	changeTimeout = 14 * 24 * time.Hour
	// changeWait is how long a call waits for its change.
	changeWait = 20 * time.Second
)

// Provisioner answers the CSI calls of the provisioner. Its errors are gRPC statuses, as those of a node's driver are.
type Provisioner struct {
	manager *Manager
	// deleteCallTimeout limits each wait of a deletion for Ceph. The provisioner checks the PV before it tries again, so an
	// operator can still rescue a volume while Ceph is unavailable.
	deleteCallTimeout time.Duration
	trashExpiry       disks.TrashExpiry

	mu      sync.Mutex
	changes map[string]*change // by the name of the volume or snapshot
}

// change is a call that continues in the background until a repeated call collects its result.
type change struct {
	method   string
	request  proto.Message
	cancel   context.CancelFunc
	done     chan struct{}
	response proto.Message
	err      error
}

// Volumes lists the volumes in Ceph.
func (p *Provisioner) Volumes(ctx context.Context) (all []disks.VolumeInfo, _ error) {
	c, err := p.manager.connection()
	if err != nil {
		return nil, status.Error(codes.Unimplemented, err.Error())
	}
	records, err := c.client().VolumeRecords(ctx, "")
	if err != nil {
		return nil, err
	}
	for name, r := range records {
		all = append(all, disks.VolumeInfo{Handle: disks.Handle(r.Pool, name), Size: r.Size, FSType: r.FSType, Owner: disks.Owner{Cluster: r.Cluster, Claim: r.Claim}, Blank: !r.Used})
	}
	return all, nil
}

// Call invokes one of disks.Methods.
func (p *Provisioner) Call(ctx context.Context, method string, request, response proto.Message) error {
	c, err := p.manager.connection()
	if err != nil {
		return status.Error(codes.FailedPrecondition, err.Error())
	}
	var result proto.Message
	in := func(handle string, run func(ctx context.Context, pool, name string) (proto.Message, error)) {
		var pool, name string
		if pool, name, err = cephapi.ParseHandle(handle); err == nil {
			_, err = c.pool(pool)
		}
		if err != nil {
			err = status.Error(codes.InvalidArgument, err.Error())
			return
		}
		result, err = p.await(ctx, name, &change{method: method, request: request}, func(ctx context.Context) (proto.Message, error) { return run(ctx, pool, name) })
	}
	switch r := request.(type) {
	case *csi.CreateVolumeRequest:
		in(disks.Handle(r.GetParameters()[disks.ParameterPool], r.GetName()), func(ctx context.Context, pool, name string) (proto.Message, error) {
			return c.createVolume(ctx, pool, name, r)
		})
	case *csi.ControllerExpandVolumeRequest:
		in(r.GetVolumeId(), func(ctx context.Context, pool, name string) (proto.Message, error) {
			return c.expandVolume(ctx, pool, name, r.GetCapacityRange().GetRequiredBytes())
		})
	case *csi.DeleteVolumeRequest:
		c.callTimeout = p.deleteCallTimeout
		in(r.GetVolumeId(), func(ctx context.Context, pool, name string) (proto.Message, error) {
			return &csi.DeleteVolumeResponse{}, c.deleteVolume(ctx, pool, name, method == disks.DeleteUntouched)
		})
	case *csi.CreateSnapshotRequest:
		pool, volume, _ := cephapi.ParseHandle(r.GetSourceVolumeId())
		in(disks.Handle(pool, r.GetName()), func(ctx context.Context, pool, name string) (proto.Message, error) {
			return c.createSnapshot(ctx, pool, ceph.Snapshot{Volume: volume, Name: name})
		})
	case *csi.DeleteSnapshotRequest:
		c.callTimeout = p.deleteCallTimeout
		in(r.GetSnapshotId(), func(ctx context.Context, _, name string) (proto.Message, error) {
			return &csi.DeleteSnapshotResponse{}, c.deleteSnapshot(ctx, name)
		})
	case *csi.ControllerGetVolumeRequest:
		result, err = c.getVolume(ctx, r.GetVolumeId())
	case *csi.ListSnapshotsRequest:
		result, err = c.listSnapshots(ctx, r.GetSnapshotId())
	default:
		err = status.Errorf(codes.Unimplemented, "%s does not implement %s", cephapi.Driver, method)
	}
	if err != nil {
		return asStatus(err)
	}
	proto.Merge(response, result)
	return nil
}

// await starts a change unless the same one is in progress. A different change of that name cancels the earlier one.
func (p *Provisioner) await(ctx context.Context, name string, next *change, run func(context.Context) (proto.Message, error)) (proto.Message, error) {
	p.mu.Lock()
	current := p.changes[name]
	if current == nil || current.method != next.method || !proto.Equal(current.request, next.request) {
		previous := current
		background, cancel := context.WithTimeout(context.WithoutCancel(ctx), changeTimeout)
		current, next.cancel, next.done = next, cancel, make(chan struct{})
		p.changes[name] = next
		go func() {
			defer close(next.done)
			defer cancel()
			if previous != nil {
				previous.cancel()
				<-previous.done
			}
			next.response, next.err = run(background)
		}()
	}
	p.mu.Unlock()
	select {
	case <-current.done:
	case <-ctx.Done():
		return nil, ctx.Err()
	case <-time.After(changeWait):
		return nil, fmt.Errorf("%s is still in progress in Ceph: if this lasts, see `controld storage`", next.method)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.changes[name] == current {
		delete(p.changes, name)
	}
	return current.response, current.err
}

// stop cancels the changes in progress, which the next leader repeats if they are still due.
func (p *Provisioner) stop() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, c := range p.changes {
		c.cancel()
	}
	clear(p.changes)
}

func asStatus(err error) error {
	code := codes.Unavailable
	switch _, isStatus := status.FromError(err); {
	case isStatus:
		return err
	case errors.Is(err, ceph.ErrNotFound):
		code = codes.NotFound
	case errors.Is(err, ceph.ErrInUse):
		code = codes.FailedPrecondition
	case errors.Is(err, ceph.ErrCopying):
		code = codes.Aborted
	}
	return status.Error(code, err.Error())
}

// newRecord validates a request.
func newRecord(pool string, r *csi.CreateVolumeRequest) (ceph.VolumeRecord, error) {
	parameters := r.GetParameters()
	record := ceph.VolumeRecord{
		Pool: pool, Size: disks.RoundUp(r.GetCapacityRange().GetRequiredBytes()),
		Cluster: parameters[disks.ParameterCluster], Claim: parameters[disks.ParameterNamespace] + "/" + parameters[disks.ParameterClaim],
	}
	for _, capability := range r.GetVolumeCapabilities() {
		switch mount := capability.GetMount(); {
		case mount == nil && pool == cephapi.Shared:
			return record, status.Error(codes.InvalidArgument, "a shared volume is always a file system: use the class replicated for volumeMode: Block")
		case pool == cephapi.Shared:
			record.FSType = "ceph"
		case mount != nil:
			if record.FSType = cmp.Or(mount.GetFsType(), "ext4"); record.FSType != "ext4" && record.FSType != "xfs" {
				return record, status.Errorf(codes.InvalidArgument, "the file system %q is not supported on Ceph: use ext4 or xfs", record.FSType)
			}
			record.Size = max(record.Size, filesystem.Smallest(record.FSType))
		}
	}
	if limit := r.GetCapacityRange().GetLimitBytes(); record.Size <= 0 || limit > 0 && record.Size > limit {
		return record, status.Errorf(codes.OutOfRange, "the volume would have %s: correct the PVC's storage request and limit", disks.Bytes(record.Size))
	}
	return record, nil
}

// cloneSnapshot is the snapshot through which a volume is copied to the named one.
func cloneSnapshot(source, target string) ceph.Snapshot {
	return ceph.Snapshot{Volume: source, Name: "for-" + target}
}

func (c connection) createVolume(ctx context.Context, pool, name string, r *csi.CreateVolumeRequest) (*csi.CreateVolumeResponse, error) {
	volumes, _ := c.pool(pool) // Call has checked it.
	record, err := newRecord(pool, r)
	if err != nil {
		return nil, err
	}
	// After a restore of the cluster, a PVC can ask again for the volume that it had before it was deleted.
	if err := c.client().ReuseName(ctx, volumes, name); err != nil {
		return nil, err
	}
	source := r.GetVolumeContentSource()
	sourcePool, sourceName, _ := cephapi.ParseHandle(cmp.Or(source.GetVolume().GetVolumeId(), source.GetSnapshot().GetSnapshotId()))
	if source != nil && sourcePool != pool {
		return nil, status.Errorf(codes.InvalidArgument, "the data source is not in the pool %s: use its StorageClass, or copy the files with a pod that mounts both PVCs", pool)
	}
	var from *ceph.Snapshot
	if source.GetVolume() != nil {
		record.ClonedFrom, from = sourceName, new(cloneSnapshot(sourceName, name))
	}
	if err := c.client().WriteVolumeRecord(ctx, name, record); err != nil {
		return nil, err
	}
	switch _, err := volumes.Size(ctx, name); {
	case !errors.Is(err, ceph.ErrNotFound): // An earlier call has made the copy, or begun it.
	case source.GetVolume() != nil:
		if err := volumes.CreateSnapshot(ctx, *from); err != nil {
			return nil, err
		}
	case source != nil:
		snapshot, err := c.snapshotRecord(ctx, sourceName)
		if err != nil {
			return nil, err
		}
		from = &ceph.Snapshot{Volume: snapshot.Volume, Name: sourceName}
	}
	if source != nil && from == nil {
		from = &ceph.Snapshot{} // If the volume is missing after all, this fails instead of creating an empty one.
	}
	if err := volumes.Create(ctx, name, record.Size, from); err != nil {
		return nil, err
	}
	if err := c.finishVolume(ctx, volumes, name, &record, source != nil); err != nil {
		return nil, err
	}
	return &csi.CreateVolumeResponse{Volume: &csi.Volume{VolumeId: disks.Handle(pool, name), CapacityBytes: record.Size}}, nil
}

// finishVolume completes the record of a new volume, and deletes the snapshot through which it was cloned.
func (c connection) finishVolume(ctx context.Context, volumes ceph.Volumes, name string, record *ceph.VolumeRecord, isCopy bool) (err error) {
	if isCopy {
		if err := c.client().MarkUsed(ctx, name); err != nil {
			return err
		}
		if record.Size, err = volumes.Size(ctx, name); err != nil {
			return err
		}
	}
	if record.ClonedFrom != "" {
		if err := volumes.DeleteSnapshot(ctx, cloneSnapshot(record.ClonedFrom, name)); err != nil {
			return err
		}
		record.ClonedFrom = ""
	}
	if record.Pool == cephapi.Shared {
		location, err := c.fileSystem().Locate(ctx, name)
		if err != nil {
			return err
		}
		record.Location = &location
	}
	return c.client().WriteVolumeRecord(ctx, name, *record)
}

// getVolume looks for the image or subvolume, which an administrator may have removed without its record.
func (c connection) getVolume(ctx context.Context, handle string) (*csi.ControllerGetVolumeResponse, error) {
	pool, name, err := cephapi.ParseHandle(handle)
	if err != nil {
		return nil, err
	}
	volumes, err := c.pool(pool)
	if err != nil {
		return nil, err
	}
	if _, err := c.client().VolumeRecord(ctx, name); err != nil {
		return nil, err
	}
	size, err := volumes.Size(ctx, name)
	return &csi.ControllerGetVolumeResponse{Volume: &csi.Volume{VolumeId: handle, CapacityBytes: size}}, err
}

func (c connection) expandVolume(ctx context.Context, pool, name string, size int64) (*csi.ControllerExpandVolumeResponse, error) {
	volumes, _ := c.pool(pool)
	record, err := c.client().VolumeRecord(ctx, name)
	if err != nil {
		return nil, err
	}
	record.Size = max(record.Size, disks.RoundUp(size))
	if err := volumes.Expand(ctx, name, record.Size); err != nil {
		return nil, err
	}
	response := &csi.ControllerExpandVolumeResponse{CapacityBytes: record.Size, NodeExpansionRequired: pool == cephapi.Replicated && record.FSType != ""}
	return response, c.client().WriteVolumeRecord(ctx, name, record)
}

// deleteVolume deletes nothing that has no record, because Tripod has not created that.
func (c connection) deleteVolume(ctx context.Context, pool, name string, onlyIfUnused bool) error {
	volumes, _ := c.pool(pool)
	record, err := c.client().VolumeRecord(ctx, name)
	if errors.Is(err, ceph.ErrNotFound) || err == nil && record.Pool != pool {
		return nil
	}
	if err != nil {
		return err
	}
	if onlyIfUnused && record.Used {
		return status.Errorf(codes.AlreadyExists, "the volume %s may hold data", name)
	}
	if !record.Used { // The node of an interrupted restore may never release the volume.
		if err := volumes.Revoke(ctx, name, ceph.AnyAttachment); err != nil {
			return err
		}
	}
	if err := volumes.Delete(ctx, name); err != nil {
		return err
	}
	if record.ClonedFrom != "" {
		if err := volumes.DeleteSnapshot(ctx, cloneSnapshot(record.ClonedFrom, name)); err != nil {
			return err
		}
	}
	return c.client().DeleteVolumeRecord(ctx, name)
}
