package images

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tripod-cluster/tripod/api/disks"
	"github.com/tripod-cluster/tripod/features/disks/blockdev"
	"github.com/tripod-cluster/tripod/features/disks/filesystem"
	"github.com/tripod-cluster/tripod/features/disks/loop"
)

// If the pool's file system supports reflinks, a copy captures its source instantly, even while the source is in use,
// and is crash-consistent. The copy then gets its own blocks (unshare.go). Without reflinks the data is copied, which
// may outlast the request. The copy then continues in the background, and a retry returns the result. The source must
// not be written to in the meantime.

// createFromSource creates a volume from a snapshot or another volume.
func (p *Pool) createFromSource(ctx context.Context, spec disks.VolumeSpec, m imageMetadata, done func()) (disks.Volume, error) {
	kind, from := "volumes", spec.From.Volume
	if spec.From.Snapshot != "" {
		kind, from = "snapshots", spec.From.Snapshot
	}
	src, size, err := p.readMetadataAndSize(kind, from)
	switch {
	case err != nil:
	case src.FSType != spec.FSType:
		err = disks.Errorf(disks.InvalidArgument, "source %s has %s, so its copy cannot have %s", from, describeVolumeFormat(src.FSType), describeVolumeFormat(spec.FSType))
	case spec.Limit > 0 && size > spec.Limit:
		err = disks.Errorf(disks.OutOfRange, "source %s has %s, and its copy cannot be smaller", from, disks.Bytes(size))
	default:
		size, err = disks.Fit(max(size, spec.Size), spec.Limit, 0, sizeUnit)
	}
	if err != nil {
		done()
		return disks.Volume{}, err
	}
	m = p.inheritSourceMetadata(m, src)
	return m.toVolume(spec.Name, size), p.copyImage(ctx, kind, from, "volumes", spec.Name, m, size, done)
}

// inheritSourceMetadata gives a copy the properties of its source. Only a copy of a sparse file may be sparse, because a sparse copy
// keeps sharing blocks, which would break the space reservation of a non-sparse source.
func (p *Pool) inheritSourceMetadata(m, src imageMetadata) imageMetadata {
	m.Sparse, m.SectorSize = src.Sparse && p.allowsOvercommit(), src.SectorSize
	return m
}

func describeVolumeFormat(fs string) string {
	if fs == "" {
		return "raw blocks"
	}
	return "the file system " + fs
}

// copyImage copies a volume or snapshot. It calls done when the copy has finished, which may be after it returns.
func (p *Pool) copyImage(ctx context.Context, kind, from, to, name string, m imageMetadata, size int64, done func()) error {
	f, err := os.Open(p.path(kind, from, "disk"))
	if err != nil {
		done()
		return fmt.Errorf("pool %s: %w", p.cfg.Name, err)
	}
	assignUUID := func(ctx context.Context, dst *os.File) error {
		if err := filesystem.CheckLogReplayed(m.FSType, dst); err != nil || to == "snapshots" { // snapshots are never mounted, so they need no new UUID
			return err
		}
		return filesystem.AssignNewUUID(ctx, m.FSType, dst.Name())
	}
	reflinkErr := p.checkReflink()
	cleanup := func() { f.Close(); done() }
	if reflinkErr == nil {
		if err := flush(f); err != nil {
			cleanup()
			return fmt.Errorf("pool %s: flush %s: %w", p.cfg.Name, from, err)
		}
		reflink := func(dst *os.File) error { return p.reflink(dst, f, size, m.Sparse) }
		if to == "snapshots" || m.Sparse {
			defer cleanup()
			return p.createImage(ctx, to, name, m, reflink, assignUUID)
		}
		// Unshare the blocks now, because a volume cannot be rewritten once a pod may write to it.
		return p.jobs.Run(ctx, "copied", to, name, func(ctx context.Context) error {
			defer cleanup()
			return p.createImage(ctx, to, name, m, reflink, func(ctx context.Context, dst *os.File) error {
				if err := unshareBlocks(ctx, dst); err != nil {
					return err
				}
				return assignUUID(ctx, dst)
			})
		})
	}
	sourceCtx := context.Background() // cancelled when a pod needs the source
	if kind == "volumes" {
		unlock, err := p.locks.Take(ctx, "copied", kind, from)
		if err != nil {
			cleanup()
			return err
		}
		var unregister func()
		sourceCtx, unregister = p.runningCopies.register(from)
		previous := cleanup
		cleanup = func() { unregister(); unlock(); previous() }
		d, err := loop.Find(f)
		if d != nil {
			d.Close()
			err = disks.Errorf(disks.FailedPrecondition, "volume %s cannot be copied while it is in use: %w; stop its pods", from, reflinkErr)
		}
		if err != nil {
			cleanup()
			return err
		}
	}
	return p.jobs.Run(ctx, "copied", to, name, func(ctx context.Context) error {
		defer cleanup()
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		defer context.AfterFunc(sourceCtx, cancel)()
		err := p.createImage(ctx, to, name, m, func(dst *os.File) error { return p.growForCopy(dst, f, size, m.Sparse) }, func(ctx context.Context, dst *os.File) error {
			if err := errors.Join(copyData(ctx, dst, f), sourceCtx.Err()); err != nil {
				return err
			}
			return assignUUID(ctx, dst)
		})
		if err != nil && sourceCtx.Err() != nil {
			return disks.Errorf(disks.FailedPrecondition, "the copy of volume %s was cancelled because a pod started to use the volume: %w; keep its pods stopped until the copy is ready", from, reflinkErr)
		}
		return err
	})
}

// growForCopy sizes dst for a copy of src. A sparse copy needs real space for the blocks that src has.
func (p *Pool) growForCopy(dst, src *os.File, size int64, sparse bool) error {
	if sparse {
		var st unix.Stat_t
		if err := unix.Fstat(int(src.Fd()), &st); err != nil {
			return fmt.Errorf("stat %s: %w", src.Name(), err)
		}
		if err := p.checkSpace(st.Blocks*512, false); err != nil {
			return err
		}
	}
	return p.growIfSpaceAllows(dst, 0, size, sparse)
}

// reflink makes dst share the blocks of src. A write to either file needs new blocks, so the pool must have space for
// them and counts that space as taken (see usage).
func (p *Pool) reflink(dst, src *os.File, size int64, sparse bool) error {
	p.spaceMu.Lock()
	defer p.spaceMu.Unlock()
	if err := p.checkSpace(size, sparse); err != nil {
		return err
	}
	thaw, err := freezeFileSystem(src)
	if err != nil {
		return fmt.Errorf("pool %s: %w", p.cfg.Name, err)
	}
	err = unix.IoctlFileClone(int(dst.Fd()), int(src.Fd()))
	if err := errors.Join(err, thaw()); err != nil {
		return fmt.Errorf("reflink %s: %w", src.Name(), err)
	}
	return p.extendFile(dst, 0, size, sparse)
}

// freezeFileSystem blocks writes to the btrfs in the image file, if it is mounted on this host, until thaw is called. Freezing
// commits the btrfs log, which would not be valid under the new UUID of a copy.
func freezeFileSystem(f *os.File) (thaw func() error, err error) {
	none := func() error { return nil }
	dir, err := openMountRoot(f, "btrfs")
	if dir == nil {
		return none, err
	}
	if err := dir.Freeze(); err != nil {
		dir.Close()
		return none, err
	}
	return func() error {
		defer dir.Close()
		_, err := dir.Thaw()
		return err
	}, nil
}

// thawOnce thaws file systems that a crash left frozen. Copy operations wait until it has finished.
func (p *Pool) thawOnce() (err error) {
	p.thawAfterCrash.Do(func() {
		p.spaceMu.Lock()
		defer p.spaceMu.Unlock()
		files, _ := filepath.Glob(p.path("volumes", "*", "disk"))
		for _, name := range files {
			f, e := os.Open(name)
			if e != nil {
				continue // deleted concurrently
			}
			dir, e := openMountRoot(f, "btrfs")
			if dir != nil {
				_, e = dir.Thaw()
				dir.Close()
			}
			f.Close()
			err = errors.Join(err, e)
		}
	})
	return err
}

// copyData copies the data extents of src to dst, which must read as zeros.
func copyData(ctx context.Context, dst, src *os.File) error {
	return readData(ctx, src, nil, func(b []byte, offset int64) error {
		_, err := dst.WriteAt(b, offset)
		return err
	})
}

// flush writes the cached data of the image file's mounted file system, or of its device, to the file.
func flush(f *os.File) error {
	dir, err := openMountRoot(f, "")
	if err != nil {
		return err
	}
	if dir != nil {
		defer dir.Close()
		return unix.Syncfs(int(dir.Fd()))
	}
	d, err := findDevice(f)
	if d == nil {
		return err
	}
	defer d.Close()
	return d.Sync()
}

// openMountRoot opens the root directory of the file system in the image file. It returns nil if the file system is not
// mounted on this host, or if fs is set and the type differs.
func openMountRoot(f *os.File, fs string) (*blockdev.Root, error) {
	d, err := findDevice(f)
	if d == nil {
		return nil, err
	}
	defer d.Close()
	on, err := d.mounts()
	if len(on) == 0 || fs != "" && on[0].FSType != fs {
		return nil, err
	}
	number, err := blockdev.Number(d.File)
	if err != nil {
		return nil, err
	}
	return blockdev.OpenRoot(number)
}

// Snapshots lists the pool's snapshots.
func (p *Pool) Snapshots() (out []disks.Snapshot, err error) {
	err = p.forEachImage("snapshots", func(name string, m imageMetadata, size int64) { out = append(out, m.toSnapshot(name, size)) })
	return out, err
}

func (m imageMetadata) toSnapshot(name string, size int64) disks.Snapshot {
	return disks.Snapshot{Name: name, Volume: m.From.Volume, Size: size, FSType: m.FSType, Created: m.Created}
}

// Snapshot returns the snapshot with the given name.
func (p *Pool) Snapshot(name string) (disks.Snapshot, error) {
	lock, err := p.lockDir()
	if err != nil {
		return disks.Snapshot{}, err
	}
	defer lock.unlock()
	m, size, err := p.readMetadataAndSize("snapshots", name)
	return m.toSnapshot(name, size), err
}

// Snap creates a snapshot of a volume.
func (p *Pool) Snap(ctx context.Context, name, volume string) (disks.Snapshot, error) {
	done, err := p.lockNameAndDir(ctx, "created", "snapshots", name)
	if err != nil {
		return disks.Snapshot{}, err
	}
	if err := p.jobs.Outcome("snapshots", name); err != nil {
		done()
		return disks.Snapshot{}, err
	}
	if m, size, err := p.readMetadataAndSize("snapshots", name); disks.CodeOf(err) != disks.NotFound || err == nil {
		defer done()
		if err == nil && m.From.Volume != volume {
			err = disks.Errorf(disks.AlreadyExists, "pool %s has a snapshot %s of another volume, %s", p.cfg.Name, name, m.From.Volume)
		}
		return m.toSnapshot(name, size), err
	}
	src, size, err := p.readMetadataAndSize("volumes", volume)
	if err != nil {
		done()
		return disks.Snapshot{}, err
	}
	m := imageMetadata{Format: formatVersion, FSType: src.FSType, From: disks.Source{Volume: volume}, Created: time.Now().UTC().Truncate(time.Second)}
	m = p.inheritSourceMetadata(m, src)
	if err := p.copyImage(ctx, "volumes", volume, "snapshots", name, m, size, done); err != nil {
		return m.toSnapshot(name, size), err
	}
	p.unshareSnapshot(ctx, name)
	return m.toSnapshot(name, size), nil
}

// Unsnap deletes a snapshot. Volumes that were restored from it are not affected.
func (p *Pool) Unsnap(ctx context.Context, name string) error {
	p.jobs.End("snapshots", name)
	p.jobs.End(unshareJobKind, name)
	done, err := p.lockNameAndDir(ctx, "deleted", "snapshots", name)
	if err != nil {
		return err
	}
	defer done()
	if _, err := os.Stat(p.path("snapshots", name)); errors.Is(err, os.ErrNotExist) {
		return nil
	}
	return p.removeImage("snapshots", name)
}
