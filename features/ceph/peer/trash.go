package peer

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/container-storage-interface/spec/lib/go/csi"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/tripod-cluster/tripod/api/cephapi"
	"github.com/tripod-cluster/tripod/api/disks"
	"github.com/tripod-cluster/tripod/features/ceph"
	"github.com/tripod-cluster/tripod/internal/host/delay"
)

// trashInterval leaves Ceph the time to report the space that the last round has freed.
const trashInterval = time.Minute

var _ disks.Trash = (*Provisioner)(nil)

// Trashed implements disks.Trash.
func (p *Provisioner) Trashed(ctx context.Context) ([]disks.TrashedVolume, error) {
	c, err := p.manager.connection()
	if errors.Is(err, errNotConnected) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	records, err := c.client().TrashRecords(ctx, "")
	if err != nil {
		return nil, err
	}
	return slices.DeleteFunc(describeTrash(records), func(v disks.TrashedVolume) bool { return records[disks.NameOf(v.Handle)].Erasing }), nil
}

func describeTrash(records map[string]ceph.TrashRecord) (all []disks.TrashedVolume) {
	for name, r := range records {
		r.Claim = cmp.Or(r.Claim, r.Volume.Claim)
		all = append(all, disks.TrashedVolume{
			Handle: disks.Handle(r.Volume.Pool, name), Size: r.Volume.Size, FSType: r.Volume.FSType, Deleted: r.Deleted, Binding: r.Binding,
		})
	}
	disks.SortOldestFirst(all)
	return all
}

// MoveToTrash implements disks.Trash.
func (p *Provisioner) MoveToTrash(ctx context.Context, handle string, binding disks.Binding) error {
	return p.changeTrash(ctx, "the deletion", handle, func(ctx context.Context, c connection, pool, name string) error {
		return c.moveToTrash(ctx, pool, name, binding)
	})
}

// Undelete implements disks.Trash.
func (p *Provisioner) Undelete(ctx context.Context, handle string) error {
	return p.changeTrash(ctx, "the undeletion", handle, func(ctx context.Context, c connection, pool, name string) error {
		volumes, _ := c.pool(pool) // changeTrash has checked it.
		err := c.client().Undelete(ctx, volumes, name)
		if errors.Is(err, ceph.ErrNotFound) {
			return status.Error(codes.NotFound, disks.ErasedError(handle).Error())
		}
		return err
	})
}

// Erase implements disks.Trash.
func (p *Provisioner) Erase(ctx context.Context, handle string) error {
	return p.changeTrash(ctx, "the erasure", handle, func(ctx context.Context, c connection, pool, name string) error {
		volumes, _ := c.pool(pool)
		return c.client().EraseTrashed(ctx, volumes, name)
	})
}

func (p *Provisioner) changeTrash(ctx context.Context, method, handle string, run func(ctx context.Context, c connection, pool, name string) error) error {
	c, err := p.manager.connection()
	if err != nil {
		return status.Error(codes.FailedPrecondition, err.Error())
	}
	pool, name, err := cephapi.ParseHandle(handle)
	if err != nil {
		return status.Error(codes.InvalidArgument, err.Error())
	}
	if _, err := c.pool(pool); err != nil {
		return status.Error(codes.InvalidArgument, err.Error())
	}
	c.callTimeout = p.deleteCallTimeout
	next := &change{method: method, request: &csi.DeleteVolumeRequest{VolumeId: handle}}
	if _, err := p.await(ctx, name, next, func(ctx context.Context) (proto.Message, error) { return nil, run(ctx, c, pool, name) }); err != nil {
		return asStatus(err)
	}
	return nil
}

func (c connection) moveToTrash(ctx context.Context, pool, name string, binding disks.Binding) error {
	record, err := c.client().VolumeRecord(ctx, name)
	if errors.Is(err, ceph.ErrNotFound) || err == nil && record.Pool != pool {
		return nil
	}
	if err != nil {
		return err
	}
	if !record.Used {
		return c.deleteVolume(ctx, pool, name, true)
	}
	if pool == cephapi.Shared {
		if err := c.fileSystem().FinishMigrations(ctx, name); err != nil {
			return err
		}
	}
	return c.client().MoveToTrash(ctx, name, record, binding)
}

// maintainTrash erases deleted volumes when their time is over or Ceph needs their space, until ctx ends.
func (a attacher) maintainTrash(ctx context.Context) {
	var lastFailure string
	lastShortages := map[string]int64{}
	for delay.Sleep(ctx, trashInterval) {
		err := a.eraseDueTrash(ctx, lastShortages)
		if err == nil {
			lastFailure = ""
		} else if err.Error() != lastFailure && ctx.Err() == nil {
			lastFailure = err.Error()
			a.Log.Warn("cannot erase deleted volumes on Ceph; retrying", "err", err)
		}
	}
}

// eraseDueTrash acts only on a shortage that the previous round has seen too, because Ceph's statistics are incomplete for
// a moment after its manager has started. It also waits while a shortage shrinks, because CephFS frees space in the background.
func (a attacher) eraseDueTrash(ctx context.Context, lastShortages map[string]int64) error {
	previous := maps.Clone(lastShortages)
	clear(lastShortages)
	c, err := a.connection()
	if errors.Is(err, errNotConnected) {
		return nil
	}
	if err != nil || c.awaitsFirstQuorum() {
		return err
	}
	c.callTimeout = attacherTimeout
	records, err := c.client().TrashRecords(ctx, "")
	if err != nil || len(records) == 0 {
		return err
	}
	if owns, err := a.ownsCeph(ctx, c); err != nil || !owns {
		return err
	}
	shortages, err := c.shortages(ctx)
	for class, bytes := range shortages {
		lastShortages[class], shortages[class] = bytes, previous[class]
		if bytes < previous[class] {
			shortages[class] = 0
		}
	}
	all := describeTrash(records)
	for _, v := range dueTrash(all, a.Provisioner.trashExpiry.Expired(all), records, shortages) {
		a.Log.Info("erasing a deleted volume on Ceph", "volume", v.Handle, "claim", v.Claim, "deleted", v.Deleted)
		name := disks.NameOf(v.Handle)
		volumes, eraseErr := c.pool(records[name].Volume.Pool)
		if eraseErr == nil {
			eraseErr = a.Provisioner.runIfIdle(ctx, name, func(ctx context.Context) error { return c.client().EraseTrashed(ctx, volumes, name) })
		}
		err = errors.Join(err, eraseErr)
	}
	return err
}

// shortages returns the bytes that each class lacks to have its share of free space.
func (c connection) shortages(ctx context.Context) (map[string]int64, error) {
	pools := map[string]string{}
	if c.BlockPool != "" {
		pools[cephapi.Replicated] = c.BlockPool
	}
	if c.FileSystem != "" {
		pool, err := c.fileSystem().DataPool(ctx)
		if err != nil {
			return nil, err
		}
		pools[cephapi.Shared] = pool
	}
	shortages := map[string]int64{}
	for class, pool := range pools {
		room, err := c.client().Room(ctx, pool)
		if err != nil {
			return nil, err
		}
		shortages[class] = max(-room, 0)
	}
	return shortages, nil
}

// dueTrash selects the volumes to erase from all, which has the oldest first. It assumes that each is full and that the
// classes share their disks, so it never selects more than are needed. The next round measures again.
//
// An unfinished erasure counts as space that will be freed, or else each round would mark another volume while Ceph fails
// all deletions. The oldest one does not count, so that one volume that cannot be deleted does not stop the others.
func dueTrash(all, expired []disks.TrashedVolume, records map[string]ceph.TrashRecord, shortages map[string]int64) (due []disks.TrashedVolume) {
	isExpired := map[string]bool{}
	for _, v := range expired {
		isExpired[v.Handle] = true
	}
	var freed int64
	var others []disks.TrashedVolume
	hasUnfinished := false
	for _, v := range all {
		switch {
		case records[disks.NameOf(v.Handle)].Erasing && !hasUnfinished:
			due, hasUnfinished = append(due, v), true
		case records[disks.NameOf(v.Handle)].Erasing, isExpired[v.Handle]:
			due, freed = append(due, v), freed+v.Size
		default:
			others = append(others, v)
		}
	}
	for _, v := range others {
		if freed < shortages[records[disks.NameOf(v.Handle)].Volume.Pool] {
			due, freed = append(due, v), freed+v.Size
		}
	}
	return due
}
