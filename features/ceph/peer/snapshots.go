package peer

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"time"

	"github.com/container-storage-interface/spec/lib/go/csi"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/tripod-cluster/tripod/api/cephapi"
	"github.com/tripod-cluster/tripod/api/disks"
	"github.com/tripod-cluster/tripod/features/ceph"
)

func describeSnapshot(name string, r ceph.SnapshotRecord) *csi.Snapshot {
	return &csi.Snapshot{
		SnapshotId: disks.Handle(r.Pool, name), SourceVolumeId: disks.Handle(r.Pool, r.Volume), SizeBytes: r.Size, CreationTime: timestamppb.New(r.Time), ReadyToUse: true,
	}
}

func (c connection) snapshotRecord(ctx context.Context, name string) (ceph.SnapshotRecord, error) {
	records, err := c.client().SnapshotRecords(ctx, name)
	if err != nil {
		return ceph.SnapshotRecord{}, err
	}
	record, found := records[name]
	if !found {
		return ceph.SnapshotRecord{}, fmt.Errorf("the snapshot %s %w", name, ceph.ErrNotFound)
	}
	return record, nil
}

// createSnapshot writes the record last, because it states that the snapshot is ready.
func (c connection) createSnapshot(ctx context.Context, pool string, s ceph.Snapshot) (*csi.CreateSnapshotResponse, error) {
	record, err := c.snapshotRecord(ctx, s.Name)
	if errors.Is(err, ceph.ErrNotFound) {
		record, err = c.createAndRecordSnapshot(ctx, pool, s)
	}
	if err != nil {
		return nil, err
	}
	return &csi.CreateSnapshotResponse{Snapshot: describeSnapshot(s.Name, record)}, nil
}

func (c connection) createAndRecordSnapshot(ctx context.Context, pool string, s ceph.Snapshot) (ceph.SnapshotRecord, error) {
	volumes, _ := c.pool(pool) // Call has checked it.
	if err := c.checkSnapshotLimit(ctx, pool, s.Volume); err != nil {
		return ceph.SnapshotRecord{}, err
	}
	began := time.Now().UTC()
	if err := volumes.CreateSnapshot(ctx, s); err != nil {
		return ceph.SnapshotRecord{}, err
	}
	size, err := volumes.Size(ctx, s.Volume)
	if err != nil {
		return ceph.SnapshotRecord{}, err
	}
	record := ceph.SnapshotRecord{Pool: pool, Volume: s.Volume, Time: began, Size: size}
	return record, c.client().WriteSnapshotRecord(ctx, s.Name, record)
}

func (c connection) checkSnapshotLimit(ctx context.Context, pool, volume string) error {
	records, err := c.client().SnapshotRecords(ctx, "")
	if err != nil {
		return err
	}
	maps.DeleteFunc(records, func(_ string, r ceph.SnapshotRecord) bool { return r.Volume != volume })
	limit := cephapi.MaxReplicatedSnapshots
	if pool == cephapi.Shared {
		limit = cephapi.MaxSharedSnapshots
	}
	if len(records) >= limit {
		return status.Errorf(codes.ResourceExhausted, "the volume %s has %d snapshots, and a %s volume can have %d: delete older VolumeSnapshots",
			volume, len(records), pool, limit)
	}
	return nil
}

func (c connection) deleteSnapshot(ctx context.Context, name string) error {
	record, err := c.snapshotRecord(ctx, name)
	if err != nil {
		return err
	}
	volumes, err := c.pool(record.Pool)
	if err != nil {
		return err
	}
	if err := volumes.DeleteSnapshot(ctx, ceph.Snapshot{Volume: record.Volume, Name: name}); err != nil {
		return err
	}
	return c.client().DeleteSnapshotRecord(ctx, name)
}

// listSnapshots returns the snapshot with a handle, or all if the handle is empty.
func (c connection) listSnapshots(ctx context.Context, handle string) (*csi.ListSnapshotsResponse, error) {
	records, err := c.client().SnapshotRecords(ctx, "")
	if err != nil {
		return nil, err
	}
	response := &csi.ListSnapshotsResponse{}
	for name, record := range records {
		if snapshot := describeSnapshot(name, record); handle == "" || handle == snapshot.GetSnapshotId() {
			response.Entries = append(response.Entries, &csi.ListSnapshotsResponse_Entry{Snapshot: snapshot})
		}
	}
	return response, nil
}
