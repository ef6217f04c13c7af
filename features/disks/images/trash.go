package images

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/tripod-cluster/tripod/api/disks"
	"github.com/tripod-cluster/tripod/internal/host/atomicfile"
)

// A volume enters and leaves the trash by a rename of its directory. It keeps its reserved blocks until their space is
// needed, so that it can come back even if the disk is full (trash_space.go).
const trashDir = "trash"

// lockTrash serializes the changes of the trash, also with other Pools of the same directory. It is taken after all other
// locks.
func (p *Pool) lockTrash() (dirLock, error) {
	dir, err := os.Open(p.path(trashDir))
	if err != nil {
		return dirLock{}, fmt.Errorf("pool %s: %w", p.cfg.Name, err)
	}
	lock := dirLock{dir}
	if err := unix.Flock(int(dir.Fd()), unix.LOCK_EX); err != nil {
		lock.unlock()
		return dirLock{}, fmt.Errorf("pool %s: lock %s: %w", p.cfg.Name, dir.Name(), err)
	}
	return lock, nil
}

// Trashed implements disks.Trash.
func (p *Pool) Trashed(context.Context) ([]disks.TrashedVolume, error) {
	dir, err := p.lockDir()
	if err != nil {
		return nil, err
	}
	defer dir.unlock()
	return p.listTrash()
}

func (p *Pool) listTrash() (all []disks.TrashedVolume, _ error) {
	entries, err := os.ReadDir(p.path(trashDir))
	if err != nil {
		return nil, fmt.Errorf("pool %s: %w", p.cfg.Name, err)
	}
	var errs []error
	for _, entry := range entries {
		m, size, err := p.readMetadataAndSize(trashDir, entry.Name())
		if disks.CodeOf(err) == disks.NotFound { // It has just left the trash, or was not created by this pool.
			continue
		}
		if err != nil {
			errs = append(errs, err)
			continue
		}
		v := disks.TrashedVolume{
			Handle: disks.Handle(p.cfg.Name, entry.Name()), Size: size, FSType: m.FSType, Deleted: m.Trash.Deleted, Binding: m.Trash.Binding,
		}
		v.Claim = cmp.Or(v.Claim, m.Owner.Claim)
		if info, err := entry.Info(); err == nil && v.Deleted.IsZero() { // The disk was too full for the record.
			v.Deleted = info.ModTime().UTC()
		}
		all = append(all, v)
	}
	disks.SortOldestFirst(all)
	return all, errors.Join(errs...)
}

// MoveToTrash implements disks.Trash.
func (p *Pool) MoveToTrash(ctx context.Context, handle string, binding disks.Binding) error {
	name := disks.NameOf(handle)
	return p.deleteVolume(ctx, name, func() error { return nil }, func() error {
		m, _, err := p.readMetadataAndSize("volumes", name)
		if err != nil {
			return err
		}
		if m.toVolume(name, 0).Blank {
			return p.removeImage("volumes", name)
		}
		_ = p.reserveHolesOf("volumes", name, m) // After a failure, Undelete needs a little free space.
		m.Trash = disks.NewTrashRecord(binding)
		if err := p.writeTrashRecord(name, m); err != nil {
			return fmt.Errorf("pool %s: move %s to the trash: %w", p.cfg.Name, name, err)
		}
		lock, err := p.lockTrash()
		if err != nil {
			return err
		}
		defer lock.unlock()
		if err := p.eraseTrashed(name); err != nil { // A release without a trash may have used the name again.
			return err
		}
		if err := atomicfile.Rename(p.path("volumes", name), p.path(trashDir, name)); err != nil {
			return fmt.Errorf("pool %s: move %s to the trash: %w", p.cfg.Name, name, err)
		}
		return nil
	})
}

// writeTrashRecord accepts a full disk, because deleting a volume is how the operator makes room.
func (p *Pool) writeTrashRecord(name string, m imageMetadata) error {
	err := writeMeta(p.path("volumes", name), m)
	if errors.Is(err, unix.ENOSPC) || errors.Is(err, unix.EDQUOT) {
		return os.Chtimes(p.path("volumes", name), m.Trash.Deleted, m.Trash.Deleted)
	}
	return err
}

// Undelete implements disks.Trash. It erases no other volume to make room, because the operator may want that one next.
func (p *Pool) Undelete(ctx context.Context, handle string) error {
	name := disks.NameOf(handle)
	if _, err := os.Stat(p.path(trashDir, name)); err != nil { // A backup or a copy may hold the lock of a volume that exists.
		return p.checkExists(name)
	}
	done, err := p.lockNameAndDir(ctx, "undeleted", "volumes", name)
	if err != nil {
		return err
	}
	defer done()
	p.spaceMu.Lock()
	defer p.spaceMu.Unlock()
	lock, err := p.lockTrash()
	if err != nil {
		return err
	}
	defer lock.unlock()
	if _, _, err := p.readMetadataAndSize("volumes", name); disks.CodeOf(err) != disks.NotFound {
		return err
	}
	m, _, err := p.readMetadataAndSize(trashDir, name)
	if disks.CodeOf(err) == disks.NotFound {
		return disks.ErasedError(handle)
	}
	if err != nil {
		return err
	}
	if err := p.reserveAgain(name, m); err != nil {
		return err
	}
	if err := atomicfile.Rename(p.path(trashDir, name), p.path("volumes", name)); err != nil {
		return fmt.Errorf("pool %s: undelete %s: %w", p.cfg.Name, name, err)
	}
	m.Trash = disks.TrashRecord{}
	_ = writeMeta(p.path("volumes", name), m) // The record means nothing outside the trash.
	return nil
}

func (p *Pool) checkExists(name string) error {
	_, err := p.Volume(name)
	if disks.CodeOf(err) == disks.NotFound {
		return disks.ErasedError(disks.Handle(p.cfg.Name, name))
	}
	return err
}

// Erase implements disks.Trash.
func (p *Pool) Erase(_ context.Context, handle string) error {
	return p.withTrashLocked(func() error { return p.eraseTrashed(disks.NameOf(handle)) })
}

func (p *Pool) withTrashLocked(change func() error) error {
	dir, err := p.lockDir()
	if err != nil {
		return err
	}
	defer dir.unlock()
	lock, err := p.lockTrash()
	if err != nil {
		return err
	}
	defer lock.unlock()
	return change()
}

// eraseTrashed needs the lock of the trash.
func (p *Pool) eraseTrashed(name string) error {
	gone := p.path(".gone-" + rand.Text())
	err := atomicfile.Rename(p.path(trashDir, name), gone)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("pool %s: erase %s: %w", p.cfg.Name, name, err)
	}
	return p.eraseImageDir(gone)
}

// eraseImageDir is like removeImageDir, but the space is free when it returns. xfs frees the blocks of a removed file in
// the background, so the next measurement would erase another volume.
func (p *Pool) eraseImageDir(dir string) error {
	_ = os.Truncate(filepath.Join(dir, "disk"), 0)
	return p.removeImageDir(dir)
}

// expireTrash erases the volumes whose time in the trash is over.
func (p *Pool) expireTrash() error {
	return p.withTrashLocked(func() error {
		all, err := p.listTrash()
		for _, v := range p.trashExpiry.Expired(all) {
			p.cfg.Log.Info("erasing a deleted volume whose time in the trash is over", "volume", v.Handle, "claim", v.Claim)
			err = errors.Join(err, p.eraseTrashed(disks.NameOf(v.Handle)))
		}
		return err
	})
}
