package ceph

import (
	"context"
	"errors"
	"fmt"
	"maps"

	"github.com/tripod-cluster/tripod/api/cephapi"
	"github.com/tripod-cluster/tripod/api/disks"
)

const trashPrefix = "tripod/trash/"

// TrashRecord takes the place of a deleted volume's VolumeRecord, without which no node gets access. The image or subvolume
// stays where it is. A TrashRecord beside a VolumeRecord is left from an interrupted change, and means nothing.
//
// The monitors have no conditional write. EraseTrashed sets Erasing and then looks for the VolumeRecord, and Undelete writes
// that record and then looks at Erasing. So at least one of them sees the other.
type TrashRecord struct {
	disks.TrashRecord
	Volume  VolumeRecord `json:"volume"`
	Erasing bool         `json:"erasing,omitempty"`
}

// TrashRecords returns the records of the volumes in the trash whose names begin with start.
func (c Client) TrashRecords(ctx context.Context, start string) (map[string]TrashRecord, error) {
	records, _, err := readRecords[TrashRecord](ctx, c, trashPrefix, start)
	if err != nil || len(records) == 0 {
		return nil, err
	}
	existing, err := c.VolumeRecords(ctx, start)
	if err != nil {
		return nil, err
	}
	maps.DeleteFunc(records, func(name string, _ TrashRecord) bool {
		_, exists := existing[name]
		return exists
	})
	return records, nil
}

func (c Client) trashRecord(ctx context.Context, volume string) (record TrashRecord, found bool, _ error) {
	records, _, err := readRecords[TrashRecord](ctx, c, trashPrefix, volume)
	record, found = records[volume]
	return record, found, err
}

func (c Client) deleteTrashRecord(ctx context.Context, volume string) error {
	return c.ceph(ctx, "config-key", "rm", trashPrefix+volume)
}

// MoveToTrash hides a volume that no node uses. It may return ErrInUse.
func (c Client) MoveToTrash(ctx context.Context, volume string, record VolumeRecord, binding disks.Binding) error {
	if err := c.checkUnused(ctx, volume); err != nil {
		return err
	}
	if err := writeRecord(ctx, c, trashPrefix+volume, TrashRecord{TrashRecord: disks.NewTrashRecord(binding), Volume: record}); err != nil {
		return err
	}
	if err := cephapi.CheckDeletion(ctx); err != nil {
		return err
	}
	return c.ceph(ctx, "config-key", "rm", volumePrefix+volume)
}

// Undelete takes a volume out of the trash, unless it exists already. It returns ErrNotFound if its erasure has begun.
func (c Client) Undelete(ctx context.Context, pool Volumes, volume string) error {
	record, found, err := c.trashRecord(ctx, volume)
	if err != nil {
		return err
	}
	if record.Erasing {
		return volumeError(volume, ErrNotFound)
	}
	_, err = c.VolumeRecord(ctx, volume)
	if !found || err != nil && !errors.Is(err, ErrNotFound) {
		return err
	}
	if err != nil {
		if err := c.writeUndeletedRecord(ctx, pool, volume, record.Volume); err != nil {
			return err
		}
	}
	if record, _, err = c.trashRecord(ctx, volume); err != nil {
		return err
	}
	if record.Erasing {
		return fmt.Errorf("%w: it is being erased", volumeError(volume, ErrNotFound))
	}
	if _, err := pool.Size(ctx, volume); err != nil { // A whole erasure may have come in between.
		return err
	}
	return c.deleteTrashRecord(ctx, volume)
}

func (c Client) writeUndeletedRecord(ctx context.Context, pool Volumes, volume string, record VolumeRecord) error {
	if _, err := pool.Size(ctx, volume); err != nil { // An administrator may have removed the data.
		return err
	}
	if err := c.MarkUsed(ctx, volume); err != nil {
		return err
	}
	return c.WriteVolumeRecord(ctx, volume, record)
}

// ReuseName prepares the creation of a volume. If the trash has one of that name, it comes back, or its erasure is completed.
func (c Client) ReuseName(ctx context.Context, pool Volumes, volume string) error {
	if _, found, err := c.trashRecord(ctx, volume); err != nil || !found {
		return err
	}
	if err := c.Undelete(ctx, pool, volume); !errors.Is(err, ErrNotFound) {
		return err
	}
	return c.EraseTrashed(ctx, pool, volume)
}

// EraseTrashed deletes a volume if it is in the trash. It may return ErrInUse.
func (c Client) EraseTrashed(ctx context.Context, pool Volumes, volume string) error {
	records, err := c.TrashRecords(ctx, volume)
	record, found := records[volume]
	if err != nil || !found {
		return err
	}
	// The mark cannot be taken back. During an outage, each round would mark another volume and free nothing.
	if !record.Erasing {
		if _, err := pool.Size(ctx, volume); err != nil && !errors.Is(err, ErrNotFound) && !errors.Is(err, ErrCopying) {
			return err
		}
	}
	record.Erasing = true
	if err := writeRecord(ctx, c, trashPrefix+volume, record); err != nil {
		return err
	}
	switch _, err := c.VolumeRecord(ctx, volume); {
	case err == nil:
		return c.deleteTrashRecord(ctx, volume)
	case !errors.Is(err, ErrNotFound):
		return err
	}
	if err := pool.Delete(ctx, volume); err != nil {
		return err
	}
	if err := c.DeleteVolumeRecord(ctx, volume); err != nil {
		return err
	}
	return c.deleteTrashRecord(ctx, volume)
}
