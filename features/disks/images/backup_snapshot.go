package images

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tripod-cluster/tripod/api/disks"
	"github.com/tripod-cluster/tripod/features/disks/backuppool"
	"github.com/tripod-cluster/tripod/features/disks/filesystem"
	"github.com/tripod-cluster/tripod/features/disks/loop"
	"github.com/tripod-cluster/tripod/features/disks/mapper"
	"github.com/tripod-cluster/tripod/internal/host/delay"
)

const (
	// minSnapshotRoom is the least free space with which a snapshot is worth taking.
	minSnapshotRoom = 32 << 20
	// storeCheckInterval is short, because the store may pass the pool's limit by what is written in one interval.
	storeCheckInterval = 250 * time.Millisecond
)

// backupSnapshot is a device-mapper snapshot of a volume. Its store is a sparse file in a temporary directory, like a
// backupCopy. It reserves nothing and grows with the data that is overwritten. When the pool runs out of space, the
// snapshot is dropped, and only the backup fails.
type backupSnapshot struct {
	pool   *Pool
	volume string
	image  *os.File
	meta   imageMetadata
	size   int64

	lock     dirLock
	origin   *device
	dir      string
	snapshot *mapper.Snapshot
	stop     func()      // ends the watching of the store
	dropped  atomic.Bool // for lack of space
}

// snapshotRoom returns the bytes by which the stores may still grow. It is negative if they have taken too much.
func (p *Pool) snapshotRoom(s poolSpace) int64 {
	keptFree := max(s.bytesReservedForHost, min(s.sparseSizes-s.sparseAllocated, lowSpaceThreshold))
	return s.diskAvailable - s.reservationShortfall - keptFree - p.backupBytes.Load()
}

// makeSnapshotRoom takes space from the trash if the stores have taken too much, and reports whether that was enough.
func (p *Pool) makeSnapshotRoom() (fits bool, err error) {
	p.spaceMu.Lock()
	defer p.spaceMu.Unlock()
	s, err := p.computeSpace()
	if err != nil {
		return false, err
	}
	return p.makeRoom(s, func(s poolSpace) bool { return p.snapshotRoom(s) >= 0 })
}

func (c *backupSnapshot) reserve(ctx context.Context) (_ backuppool.Copy, _ time.Duration, err error) {
	p := c.pool
	if c.lock, err = p.lockDir(); err != nil {
		return nil, 0, err
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, c.Remove(context.WithoutCancel(ctx)))
		}
	}()
	s, err := p.computeSpace()
	if err != nil {
		return nil, 0, err
	}
	room := p.snapshotRoom(s.afterFreeing(s.trashBytes)) // The trash is erased only when the store really needs its space.
	if need := min(c.size, minSnapshotRoom); room < need {
		return nil, 0, backuppool.NoSpaceError(p.cfg.Name, need, room)
	}
	if c.origin, err = findDevice(c.image); err != nil {
		return nil, 0, err
	}
	p.backupSnapshots.Store(c.volume, c)
	if err := c.origin.mapping.RemoveSnapshots(ctx); err != nil { // A dead process may have left one.
		return nil, 0, err
	}
	// The store's size limits it even if this process dies.
	store, err := c.createStore(ctx, min(c.size, room/sizeUnit*sizeUnit))
	if err != nil {
		return nil, 0, err
	}
	defer store.Close()
	if c.snapshot, err = c.origin.mapping.PrepareSnapshot(ctx, store.File); err != nil {
		return nil, 0, fmt.Errorf("prepare the snapshot: %w", err)
	}
	watching, cancel := context.WithCancel(context.WithoutCancel(ctx))
	var wg sync.WaitGroup
	wg.Go(func() { c.watchStore(watching) })
	c.stop = func() { cancel(); wg.Wait() }
	return c, 0, nil
}

func (c *backupSnapshot) storePath() string { return filepath.Join(c.dir, "disk") }

func (c *backupSnapshot) createStore(ctx context.Context, size int64) (_ *loop.Device, err error) {
	if c.dir, err = os.MkdirTemp(c.pool.cfg.Dir, backupDirPrefix); err != nil {
		return nil, err
	}
	f, err := os.OpenFile(c.storePath(), os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	if err := f.Truncate(size); err != nil {
		return nil, err
	}
	return loop.Attach(ctx, f, func(*loop.Device) error { return nil })
}

// watchStore drops the snapshot when its store has grown into the space that the pool keeps free.
func (c *backupSnapshot) watchStore(ctx context.Context) {
	var checked int64
	for delay.Sleep(ctx, storeCheckInterval) {
		used, err := ownBytes(c.storePath(), false)
		if err != nil || used == checked {
			continue
		}
		fits, err := c.pool.makeSnapshotRoom()
		if err != nil { // The pool's status reports a disk that cannot be read.
			continue
		}
		if fits {
			checked = used
			continue
		}
		c.dropped.Store(true)
		if err := c.drop(context.WithoutCancel(ctx)); err != nil {
			c.pool.cfg.Log.Warn("cannot drop the snapshot of a backup in a full pool; retrying", "volume", c.volume, "err", err)
			continue
		}
		return
	}
}

func (c *backupSnapshot) drop(ctx context.Context) error {
	if err := c.origin.mapping.RemoveSnapshots(ctx); err != nil {
		return err
	}
	return os.Truncate(c.storePath(), 0)
}

func (c *backupSnapshot) Take(ctx context.Context) error { return c.snapshot.Take(ctx) }

func (c *backupSnapshot) Open(ctx context.Context) (*os.File, error) {
	if err := filesystem.CheckLogReplayed(c.meta.FSType, c.snapshot); err != nil {
		return nil, err
	}
	if err := filesystem.AssignNewUUID(ctx, c.meta.FSType, c.snapshot.Name()); err != nil {
		return nil, err
	}
	return os.Open(c.snapshot.Name())
}

func (c *backupSnapshot) Check(ctx context.Context) error {
	err := c.snapshot.Check(ctx)
	if c.dropped.Load() || errors.Is(err, mapper.ErrInvalid) {
		return disks.Errorf(disks.ResourceExhausted, "pool %s could not store the data that was overwritten during the backup: free space in the pool or enlarge it, "+
			"and see `journalctl -k` for disk errors; the volume is not affected", c.pool.cfg.Name)
	}
	return err
}

func (c *backupSnapshot) Remove(ctx context.Context) (err error) {
	defer c.lock.unlock()
	if c.stop != nil {
		c.stop()
	}
	if c.origin != nil {
		err = c.origin.mapping.RemoveSnapshots(ctx)
		c.origin.Close()
		c.pool.backupSnapshots.Delete(c.volume)
	}
	if err != nil {
		c.pool.devicesTidy.Store(false)
	}
	if c.snapshot != nil {
		c.snapshot.Close()
	}
	if c.dir == "" {
		return err
	}
	return errors.Join(err, c.pool.removeImageDir(c.dir))
}
