package images

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/features/disks/backuppool"
	"github.com/tripod-cluster/tripod/features/disks/filesystem"
	"github.com/tripod-cluster/tripod/features/disks/loop"
	"github.com/tripod-cluster/tripod/features/disks/mapper"
)

const backupDirPrefix = ".new-backup-"

var _ backuppool.Pool = (*Pool)(nil)

// LockSource locks a volume for a backup. A pod that needs an unused volume cancels the copying of its data.
func (p *Pool) LockSource(ctx context.Context, name string) (_ backuppool.Source, err error) {
	f, done, err := p.lockAndOpenImage(ctx, "backed up", name)
	if err != nil {
		return backuppool.Source{}, err
	}
	defer func() {
		if err != nil {
			done()
		}
	}()
	m, size, readErr := p.readMetadataAndSize("volumes", name)
	if err := errors.Join(readErr, m.Fill.CheckUsable(name), p.thawOnce()); err != nil {
		return backuppool.Source{}, err
	}
	d, err := findDevice(f)
	if err != nil {
		return backuppool.Source{}, err
	}
	s := backuppool.Source{Volume: m.toVolume(name, size), SectorBytes: m.SectorSize}
	if d != nil {
		s.Device = d.File
	} else if p.wantsMappings() { // A snapshot needs neither the time nor the space of a copy.
		if d, err = p.attach(ctx, name, m); err != nil {
			return backuppool.Source{}, err
		}
	}
	wanted, unregister := context.Background(), func() {}
	if s.Device == nil {
		wanted, unregister = p.runningCopies.register(name)
	}
	if p.canSnapshot(ctx, name, d) {
		s.Snapshots, s.Reserve = true, (&backupSnapshot{pool: p, volume: name, image: f, meta: m, size: size}).reserve
	} else {
		c := &backupCopy{pool: p, source: f, meta: m, size: size, reflink: p.checkReflink() == nil, wanted: wanted}
		s.Snapshots, s.Reserve = c.reflink, c.reserve
	}
	s.Unlock = sync.OnceFunc(func() {
		unregister()
		if d != nil {
			d.Close()
		}
		done()
	})
	return s, nil
}

// canSnapshot reports whether the device mapper can take a snapshot of a device, which may be nil.
func (p *Pool) canSnapshot(ctx context.Context, name string, d *device) bool {
	if d == nil || !d.isMapped() {
		return false
	}
	err := mapper.SnapshotsAvailable(ctx)
	if err != nil {
		p.cfg.Log.Warn("cannot take a snapshot of a volume; its writes pause while the backup copies it", "volume", name, "err", err)
	}
	return err == nil
}

// backupCopy is a sparse image in a temporary directory, which Keep leaves alone while the pool's directory is locked.
type backupCopy struct {
	pool         *Pool
	source, file *os.File
	meta         imageMetadata
	size         int64
	reflink      bool
	wanted       context.Context // cancelled when a pod needs the source
	free         freeSpace       // as of the last call of reserveForData
	dir          string
	lock         dirLock
	reserved     int64 // this copy's part of Pool.backupBytes
}

func (c *backupCopy) reserve(ctx context.Context) (_ backuppool.Copy, estimate time.Duration, err error) {
	if c.lock, err = c.pool.lockDir(); err != nil {
		return nil, 0, err
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, c.Remove(ctx))
		}
	}()
	_ = unix.Fadvise(int(c.source.Fd()), 0, 0, unix.FADV_DONTNEED) // Cached pages of unwritten blocks would count as data.
	// A reflink needs the same space, because the pod may overwrite all shared blocks.
	data, err := c.reserveForData()
	if err != nil {
		return nil, 0, err
	}
	if c.dir, err = os.MkdirTemp(c.pool.cfg.Dir, backupDirPrefix); err != nil {
		return nil, 0, err
	}
	if c.file, err = os.OpenFile(filepath.Join(c.dir, "disk"), os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o600); err != nil {
		return nil, 0, err
	}
	disableCopyOnWrite(c.file)
	if err := c.file.Truncate(c.size); err != nil {
		return nil, 0, err
	}
	if c.reflink {
		return c, 0, nil
	}
	estimate, err = estimateReadTime(ctx, c.source, c.free, data)
	if err != nil {
		return nil, 0, err
	}
	return c, estimate, nil
}

// reserveForData raises the reservation to the amount of data in the source, and returns that amount.
func (c *backupCopy) reserveForData() (data int64, err error) {
	if !c.reflink && c.meta.FSType == "ext4" {
		c.free = ext4FreeSpace(c.source)
	}
	err = forEachDataChunk(c.source, c.free, func(e extent) error { data += e.length; return nil })
	if err != nil || data <= c.reserved {
		return data, err
	}
	p := c.pool
	p.spaceMu.Lock()
	defer p.spaceMu.Unlock()
	s, err := p.computeSpace()
	if err != nil {
		return 0, err
	}
	freeIn := func(s poolSpace) int64 {
		return s.diskAvailable - s.reservationShortfall - s.bytesReservedForHost - p.backupBytes.Load() + c.reserved
	}
	fits, err := p.makeRoom(s, func(s poolSpace) bool { return data <= freeIn(s) })
	if err != nil {
		return 0, err
	}
	if !fits {
		return 0, backuppool.NoSpaceError(p.cfg.Name, data, freeIn(s.afterFreeing(s.trashBytes)))
	}
	c.setReserved(data)
	return data, nil
}

func (c *backupCopy) setReserved(bytes int64) {
	c.pool.backupBytes.Add(bytes - c.reserved)
	c.reserved = bytes
}

func (c *backupCopy) Take(ctx context.Context) error {
	if c.reflink {
		return os.NewSyscallError("reflink", unix.IoctlFileClone(int(c.file.Fd()), int(c.source.Fd())))
	}
	if _, err := c.reserveForData(); err != nil { // Blocks that were free before the freeze may hold data now.
		return err
	}
	defer c.setReserved(0) // The file system counts the written blocks.
	return readData(ctx, c.source, c.free, func(b []byte, offset int64) error {
		if c.wanted.Err() != nil {
			return fmt.Errorf("a pod started to use the volume while it was copied: %w", sitebackup.ErrDisturbed)
		}
		_, err := c.file.WriteAt(b, offset)
		return err
	})
}

func (c *backupCopy) Open(ctx context.Context) (*os.File, error) {
	if err := filesystem.CheckLogReplayed(c.meta.FSType, c.file); err != nil {
		return nil, err
	}
	if err := filesystem.AssignNewUUID(ctx, c.meta.FSType, c.file.Name()); err != nil {
		return nil, err
	}
	// Attaching flushes too, but ignores write errors and delays the volumes of starting pods meanwhile.
	if err := c.file.Sync(); err != nil {
		return nil, err
	}
	d, err := loop.Attach(ctx, c.file, func(*loop.Device) error { return nil })
	if err != nil {
		return nil, fmt.Errorf("attach the copy: %w", err)
	}
	return d.File, nil
}

func (*backupCopy) Check(context.Context) error { return nil }

func (c *backupCopy) Remove(context.Context) error {
	defer c.lock.unlock()
	defer c.setReserved(0)
	if c.dir == "" {
		return nil
	}
	c.file.Close()
	return c.pool.removeImageDir(c.dir)
}
