package images

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tripod-cluster/tripod/api/disks"
	"github.com/tripod-cluster/tripod/features/disks/backuppool"
	"github.com/tripod-cluster/tripod/features/disks/filesystem"
	"github.com/tripod-cluster/tripod/features/disks/loop"
	"github.com/tripod-cluster/tripod/features/disks/mapper"
	"github.com/tripod-cluster/tripod/internal/host/atomicfile"
)

// imageMetadata is the content of volume.json, for volumes and snapshots. The size is taken from the image file.
type imageMetadata struct {
	Format  int          `json:"format"`
	FSType  string       `json:"fsType,omitempty"` // empty for a raw block volume
	From    disks.Source `json:"from"`
	Created time.Time    `json:"created"`
	Owner   disks.Owner  `json:"owner,omitzero"`
	// Sparse is set if an overcommitted pool created the file, whose blocks are then allocated on first write.
	Sparse bool `json:"sparse,omitempty"`
	// SectorSize is the sector size of a raw block volume in bytes. It is 0 until the volume is first opened.
	SectorSize int `json:"sectorSize,omitempty"`
	// Unshared is set on a snapshot once it has been rewritten to blocks of its own.
	Unshared bool `json:"unshared,omitempty"`
	// Fill is set if the volume is the target of a restore.
	Fill backuppool.FillState `json:"fill,omitempty"`
	// Trash describes the deletion of a volume in the trash.
	Trash disks.TrashRecord `json:"trash,omitzero"`
	// Written is the modification time that the image file was given at creation, in nanoseconds: initialModTime, as
	// the host's file system stores it. Any later write, through a loop device or directly, changes the file's time,
	// and the change is flushed together with the data.
	Written      int64 `json:"written,omitempty"`
	neverWritten bool  // the file's modification time still equals Written
}

// initialModTime is so far in the past that a write cannot produce it, even if the clock is set back or the file system
// stores whole seconds. It is not 0 or 1, because tools that strip timestamps use those.
var initialModTime = time.Unix(500_000_000, 0)

func readMeta(dir string) (m imageMetadata, err error) {
	path := filepath.Join(dir, "volume.json")
	b, err := os.ReadFile(path)
	if err != nil {
		return m, err
	}
	if err := json.Unmarshal(b, &m); err != nil {
		return m, fmt.Errorf("%s is damaged: %w", path, err)
	}
	if m.Format > formatVersion {
		return m, fmt.Errorf("%s was created by a newer noded (format %d)", path, m.Format)
	}
	return m, nil
}

// writeMeta replaces volume.json atomically, and flushes the directory too.
func writeMeta(dir string, m imageMetadata) error {
	b, err := json.Marshal(m)
	if err != nil {
		return err
	}
	return atomicfile.Write(filepath.Join(dir, "volume.json"), strings.NewReader(string(b)+"\n"), 0o600)
}

// readMetadataAndSize returns the metadata and size of a volume or snapshot. It fails with NotFound if there is none.
func (p *Pool) readMetadataAndSize(kind, name string) (m imageMetadata, size int64, err error) {
	i, err := os.Stat(p.path(kind, name, "disk"))
	if err == nil {
		m, err = readMeta(p.path(kind, name))
	}
	if errors.Is(err, fs.ErrNotExist) {
		return m, 0, disks.Errorf(disks.NotFound, "pool %s has no %s named %s", p.cfg.Name, strings.TrimSuffix(kind, "s"), name)
	}
	if err != nil {
		return m, 0, fmt.Errorf("pool %s: %w", p.cfg.Name, err)
	}
	m.neverWritten = m.Written != 0 && m.Written == i.ModTime().UnixNano()
	return m, i.Size(), nil
}

func (p *Pool) forEachImage(kind string, add func(name string, m imageMetadata, size int64)) error {
	dir, err := p.lockDir()
	if err != nil {
		return err
	}
	defer dir.unlock()
	entries, err := os.ReadDir(p.path(kind))
	if err != nil {
		return fmt.Errorf("pool %s: %w", p.cfg.Name, err)
	}
	for _, e := range entries {
		m, size, err := p.readMetadataAndSize(kind, e.Name())
		if disks.CodeOf(err) == disks.NotFound {
			continue // deleted concurrently, or not created by this pool
		}
		if err != nil {
			return err
		}
		add(e.Name(), m, size)
	}
	return nil
}

// Volumes lists the pool's volumes.
func (p *Pool) Volumes() (out []disks.Volume, err error) {
	err = p.forEachImage("volumes", func(name string, m imageMetadata, size int64) { out = append(out, m.toVolume(name, size)) })
	return out, err
}

// Volume returns the volume with the given name.
func (p *Pool) Volume(name string) (disks.Volume, error) {
	dir, err := p.lockDir()
	if err != nil {
		return disks.Volume{}, err
	}
	defer dir.unlock()
	m, size, err := p.readMetadataAndSize("volumes", name)
	return m.toVolume(name, size), err
}

func (m imageMetadata) toVolume(name string, size int64) disks.Volume {
	return disks.Volume{Name: name, Size: size, FSType: m.FSType, From: m.From, Created: m.Created, Owner: m.Owner,
		Blank: m.Fill == backuppool.FillStarted || m.neverWritten && m.From == (disks.Source{}), Restoring: m.Fill == backuppool.FillStarted}
}

// Create creates a volume.
func (p *Pool) Create(ctx context.Context, spec disks.VolumeSpec) (disks.Volume, error) {
	done, err := p.lockNameAndDir(ctx, "created", "volumes", spec.Name)
	if err != nil {
		return disks.Volume{}, err
	}
	if err := p.jobs.Outcome("volumes", spec.Name); err != nil {
		done()
		return disks.Volume{}, err
	}
	if m, size, err := p.readMetadataAndSize("volumes", spec.Name); disks.CodeOf(err) != disks.NotFound || err == nil {
		defer done()
		if err == nil && (size < spec.Size || spec.Limit > 0 && size > spec.Limit || m.FSType != spec.FSType || m.From != spec.From) {
			err = disks.Errorf(disks.AlreadyExists, "pool %s already has a volume %s of %s that does not match the request", p.cfg.Name, spec.Name, disks.Bytes(size))
		}
		return m.toVolume(spec.Name, size), err
	}
	m := imageMetadata{Format: formatVersion, FSType: spec.FSType, From: spec.From, Owner: spec.Owner, Created: time.Now().UTC().Truncate(time.Second)}
	if spec.From == (disks.Source{}) {
		defer done()
		m.neverWritten, m.Sparse = true, p.allowsOvercommit()
		size, err := disks.Fit(spec.Size, spec.Limit, filesystem.Smallest(spec.FSType), sizeUnit)
		if err != nil {
			return disks.Volume{}, err
		}
		err = p.createImage(ctx, "volumes", spec.Name, m, func(f *os.File) error { return p.growIfSpaceAllows(f, 0, size, m.Sparse) }, func(ctx context.Context, f *os.File) error {
			if spec.FSType == "" {
				return nil
			}
			end, err := p.acquireMkfsSlot(ctx)
			if err != nil {
				return err
			}
			defer end()
			return filesystem.Make(ctx, spec.FSType, f.Name(), true)
		})
		return m.toVolume(spec.Name, size), err
	}
	return p.createFromSource(ctx, spec, m, done)
}

// createImage creates a volume or snapshot atomically. allocate provides the image file's blocks, and fill writes its
// content.
func (p *Pool) createImage(ctx context.Context, kind, name string, m imageMetadata, allocate func(*os.File) error, fill func(context.Context, *os.File) error) (err error) {
	if err := p.checkWritable(); err != nil {
		return err
	}
	tmp, err := os.MkdirTemp(p.cfg.Dir, ".new-")
	if err != nil {
		return fmt.Errorf("pool %s: %w", p.cfg.Name, err)
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, p.removeImageDir(tmp))
		}
	}()
	f, err := os.OpenFile(filepath.Join(tmp, "disk"), os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return fmt.Errorf("pool %s: %w", p.cfg.Name, err)
	}
	defer f.Close()
	disableCopyOnWrite(f)
	if err := allocate(f); err != nil {
		return err
	}
	if err := fill(ctx, f); err != nil {
		return fmt.Errorf("pool %s: create %s: %w", p.cfg.Name, name, err)
	}
	if ctx.Err() != nil { // the caller has given up and may be about to delete the volume
		return disks.Errorf(disks.Aborted, "create %s: %w", name, context.Cause(ctx))
	}
	err = os.Chtimes(f.Name(), time.Time{}, initialModTime)
	if err == nil {
		err = f.Sync()
	}
	if err == nil {
		var i fs.FileInfo
		if i, err = f.Stat(); err == nil {
			m.Written = i.ModTime().UnixNano()
		}
	}
	if err == nil {
		err = writeMeta(tmp, m)
	}
	if err == nil {
		err = atomicfile.Rename(tmp, p.path(kind, name))
	}
	if err != nil {
		return fmt.Errorf("pool %s: create %s: %w", p.cfg.Name, name, err)
	}
	return nil
}

// disableCopyOnWrite makes a copy-on-write file system overwrite the file in place, because reserved blocks would
// otherwise be useless. Other file systems do not support the flag, so errors are ignored.
func disableCopyOnWrite(f *os.File) {
	const noCopy = 0x00800000 // FS_NOCOW_FL
	if flags, err := unix.IoctlGetInt(int(f.Fd()), unix.FS_IOC_GETFLAGS); err == nil {
		_ = unix.IoctlSetPointerInt(int(f.Fd()), unix.FS_IOC_SETFLAGS, flags|noCopy)
	}
}

// growIfSpaceAllows extends the file if the pool has enough space, and reserves the new blocks unless the file is sparse.
func (p *Pool) growIfSpaceAllows(f *os.File, from, to int64, sparse bool) error {
	p.spaceMu.Lock()
	defer p.spaceMu.Unlock()
	if err := p.checkSpace(to-from, sparse); err != nil {
		return err
	}
	return p.extendFile(f, from, to, sparse)
}

// checkSpace returns an error unless the pool has size bytes free. It takes them from the trash if necessary.
func (p *Pool) checkSpace(size int64, sparse bool) error {
	s, err := p.computeSpace()
	if err != nil {
		return err
	}
	freeIn := func(s poolSpace) int64 {
		if sparse {
			return s.free
		}
		return s.reservableBytes
	}
	if fits, err := p.makeRoom(s, func(s poolSpace) bool { return size <= freeIn(s) }); fits || err != nil {
		return err
	}
	free := freeIn(s.afterFreeing(s.trashBytes))
	why := disks.OvercommitHint
	if sparse && p.allowsOvercommit() {
		why = fmt.Sprintf("its overcommitRatio in noded.yaml is %d", p.cfg.OvercommitRatio)
	}
	return disks.Errorf(disks.ResourceExhausted, "pool %s has %s left, but %s were requested; %s of its disk are reserved for the host; %s",
		p.cfg.Name, disks.Bytes(free), disks.Bytes(size), disks.Bytes(s.bytesReservedForHost), why)
}

// extendFile grows the file. If the allocation fails, it restores the previous size.
func (p *Pool) extendFile(f *os.File, from, to int64, sparse bool) (err error) {
	if sparse {
		err = f.Truncate(to)
	} else {
		err = reserveBlocks(f, from, to)
	}
	if err == nil {
		return nil
	}
	if from > 0 {
		err = errors.Join(err, f.Truncate(from))
	}
	switch {
	case errors.Is(err, unix.ENOSPC), errors.Is(err, unix.EDQUOT):
		return disks.Errorf(disks.ResourceExhausted, "pool %s: reserve %s: %w", p.cfg.Name, disks.Bytes(to-from), err)
	case errors.Is(err, unix.EFBIG):
		return disks.Errorf(disks.OutOfRange, "pool %s: its file system does not support files of %s: %w", p.cfg.Name, disks.Bytes(to), err)
	}
	return fmt.Errorf("pool %s: reserve %s: %w", p.cfg.Name, disks.Bytes(to-from), err)
}

// lockAndOpenImage locks a volume and opens its image file until done is called. f is nil if the volume does not exist.
func (p *Pool) lockAndOpenImage(ctx context.Context, action, name string) (f *os.File, done func(), err error) {
	end, err := p.lockNameAndDir(ctx, action, "volumes", name)
	if err != nil {
		return nil, nil, err
	}
	f, err = os.Open(p.path("volumes", name, "disk"))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, end, nil
	}
	if err != nil {
		end()
		return nil, nil, fmt.Errorf("pool %s: %w", p.cfg.Name, err)
	}
	return f, func() { f.Close(); end() }, nil
}

// Delete deletes a volume that is not in use.
func (p *Pool) Delete(ctx context.Context, name string) error {
	return p.deleteVolume(ctx, name, func() error { return nil }, func() error { return p.removeImage("volumes", name) })
}

// DeleteUntouched deletes a volume that is not in use and has not been written to since its creation.
func (p *Pool) DeleteUntouched(ctx context.Context, name string) error {
	return p.deleteVolume(ctx, name, func() error {
		m, _, err := p.readMetadataAndSize("volumes", name)
		if err != nil {
			return err
		}
		if !m.neverWritten && m.Fill != backuppool.FillStarted {
			return disks.Errorf(disks.AlreadyExists, "volume %s may have been written to since it was created", name)
		}
		return nil
	}, func() error { return p.removeImage("volumes", name) })
}

// deleteVolume calls remove for an existing volume if precondition succeeds. It checks precondition at the start, and again
// once no loop device can write to the volume.
func (p *Pool) deleteVolume(ctx context.Context, name string, precondition, remove func() error) error {
	p.jobs.End("volumes", name) // cancel a copy that is still creating the volume
	f, done, err := p.lockAndOpenImage(ctx, "deleted", name)
	if err != nil {
		return err
	}
	defer done()
	if f == nil {
		return nil
	}
	if err := precondition(); err != nil {
		return err
	}
	if err := waitUntilDetached(ctx, name, f); err != nil {
		return err
	}
	if err := precondition(); err != nil {
		return err
	}
	return remove()
}

// detachTimeout is ample for the kernel to free a device after it was unmounted.
const detachTimeout = 2 * time.Second

// waitUntilDetached fails if the image file keeps its loop device.
func waitUntilDetached(ctx context.Context, name string, f *os.File) error {
	for timeout := time.After(detachTimeout); ; {
		d, err := loop.Find(f)
		if err != nil {
			return err
		}
		if d == nil {
			return nil
		}
		d.Close()
		select {
		case <-time.After(20 * time.Millisecond):
			continue
		case <-timeout:
		case <-ctx.Done():
		}
		if mapper.HasSnapshot(d.Name()) {
			return disks.Errorf(disks.FailedPrecondition, "volume %s is in use until a backup has read it", name)
		}
		return disks.Errorf(disks.FailedPrecondition, "volume %s is in use: %s", name, describeDeviceHolders("/sys/block", mapper.Top(d.Name())))
	}
}

// describeDeviceHolders says what keeps a device busy, or how to find out. sysBlock is /sys/block.
func describeDeviceHolders(sysBlock, device string) string {
	holders, _ := os.ReadDir(filepath.Join(sysBlock, filepath.Base(device), "holders")) // none if it cannot be read
	if len(holders) == 0 {
		return fmt.Sprintf("%s is mounted or open (`grep %s /proc/*/mountinfo` finds by whom)", device, device)
	}
	return fmt.Sprintf("the host has activated %s on top of %s: `lsblk %s` shows it, and `vgchange -an`, `mdadm --stop` or `dmsetup remove` deactivates it",
		holders[0].Name(), device, device)
}

// removeImage atomically renames a volume or snapshot out of the pool and then frees its blocks.
func (p *Pool) removeImage(kind, name string) error {
	tmp := p.path(".gone-" + rand.Text())
	if err := atomicfile.Rename(p.path(kind, name), tmp); err != nil {
		return fmt.Errorf("pool %s: delete %s: %w", p.cfg.Name, name, err)
	}
	return p.removeImageDir(tmp)
}

// removeImageDir removes the directory of a volume or snapshot. It deletes only the files that this package creates.
func (p *Pool) removeImageDir(dir string) error {
	names, err := filepath.Glob(filepath.Join(dir, ".volume.json.*"))
	for _, f := range append(names, filepath.Join(dir, "volume.json"), filepath.Join(dir, "disk"), dir) {
		if e := os.Remove(f); !errors.Is(e, fs.ErrNotExist) {
			err = errors.Join(err, e)
		}
	}
	if err != nil {
		return fmt.Errorf("pool %s: %w", p.cfg.Name, err)
	}
	return nil
}

// Grow expands a volume and, if it is attached, its device.
func (p *Pool) Grow(ctx context.Context, name string, size, limit int64) (disks.Volume, error) {
	done, err := p.lockNameAndDir(ctx, "expanded", "volumes", name)
	if err != nil {
		return disks.Volume{}, err
	}
	defer done()
	m, oldSize, err := p.readMetadataAndSize("volumes", name)
	if err != nil {
		return disks.Volume{}, err
	}
	if oldSize >= size {
		if limit > 0 && oldSize > limit {
			return disks.Volume{}, disks.Errorf(disks.OutOfRange, "volume %s has %s, and volumes do not shrink", name, disks.Bytes(oldSize))
		}
		return m.toVolume(name, oldSize), nil
	}
	if size, err = disks.Fit(size, limit, 0, sizeUnit); err != nil {
		return disks.Volume{}, err
	}
	f, err := os.OpenFile(p.path("volumes", name, "disk"), os.O_RDWR, 0)
	if err != nil {
		return disks.Volume{}, fmt.Errorf("pool %s: %w", p.cfg.Name, err)
	}
	defer f.Close()
	if err := p.growIfSpaceAllows(f, oldSize, size, m.Sparse); err != nil {
		return disks.Volume{}, err
	}
	if err := f.Sync(); err != nil {
		return disks.Volume{}, fmt.Errorf("pool %s: grow %s: %w", p.cfg.Name, name, err)
	}
	d, err := findDevice(f)
	if err != nil {
		return disks.Volume{}, err
	}
	if d != nil {
		defer d.Close()
		if err := d.Grow(); err != nil {
			return disks.Volume{}, err
		}
	}
	return m.toVolume(name, size), nil
}

// Open returns the volume's device, attaching one if necessary.
func (p *Pool) Open(ctx context.Context, name string) (disks.Device, error) {
	done, err := p.lockForPod(ctx, name)
	if err != nil {
		return nil, err
	}
	defer done()
	m, _, err := p.readMetadataAndSize("volumes", name)
	if err != nil {
		return nil, err
	}
	if err := m.Fill.CheckUsable(name); err != nil {
		return nil, err
	}
	d, err := p.attach(ctx, name, m)
	if err != nil {
		return nil, err
	}
	return d, nil
}

// Inspect opens the device of an attached volume read-only. Unlike Open, it works while a backup has locked the volume.
func (p *Pool) Inspect(name string) (disks.Device, error) {
	f, err := os.Open(p.path("volumes", name, "disk"))
	if err != nil {
		return nil, fmt.Errorf("pool %s: %w", p.cfg.Name, err)
	}
	defer f.Close()
	d, err := findDevice(f)
	if d == nil {
		return nil, errors.Join(err, disks.Errorf(disks.NotFound, "volume %s is not attached", name))
	}
	return d, nil
}

// attach returns the device of a volume that the caller has locked.
func (p *Pool) attach(ctx context.Context, name string, m imageMetadata) (*device, error) {
	f, err := os.OpenFile(p.path("volumes", name, "disk"), os.O_RDWR, 0)
	if err != nil {
		return nil, fmt.Errorf("pool %s: %w", p.cfg.Name, err)
	}
	defer f.Close()
	if err := p.reserveHoles(f, m); err != nil {
		p.cfg.Log.Warn("cannot reserve all blocks of a volume; writes to it may fail when the host's disk is full", "volume", name, "err", err)
	}
	sectorSize, err := p.sectorSize(ctx, name, m, f)
	if err != nil {
		return nil, fmt.Errorf("volume %s: %w", disks.Handle(p.cfg.Name, name), err)
	}
	l, err := loop.AttachWithSectorSize(ctx, f, sectorSize, rejectStaleMount)
	if err != nil {
		return nil, fmt.Errorf("volume %s: %w", disks.Handle(p.cfg.Name, name), err)
	}
	d, err := deviceOn(l)
	if err != nil {
		return nil, errors.Join(fmt.Errorf("volume %s: %w", disks.Handle(p.cfg.Name, name), err), l.Close())
	}
	if err := p.addMapping(ctx, name, d); err != nil {
		return nil, errors.Join(fmt.Errorf("volume %s: %w", disks.Handle(p.cfg.Name, name), err), d.Close())
	}
	return d, nil
}

// rejectStaleMount returns an error if the volume is still mounted from the image file that it had before its pool was
// moved. Writes to that mount do not reach the current file.
func rejectStaleMount(l *loop.Device) error {
	d, err := deviceOn(l)
	if err != nil {
		return err
	}
	if d.mapping != nil {
		defer d.mapping.Close()
	}
	mounts, err := d.mounts()
	if len(mounts) == 0 { // the device is unused, or belongs to another host that shares this kernel
		return err
	}
	return disks.Errorf(disks.FailedPrecondition, "the volume is mounted on %s from an image file that has been moved or deleted: data written there exists only on %s; copy what you need and unmount it", mounts[0].Mountpoint, d.Name())
}

// Release lets the kernel detach the volume's device when its last user closes it.
func (p *Pool) Release(ctx context.Context, name string) error {
	return p.withDevice(ctx, "released", name, func(d *device) error {
		if err := d.Hold(false); err != nil || !mapper.HasSnapshot(d.loop.Name()) {
			return err
		}
		return p.tidy(ctx, name, d) // `noded reset` does not call Keep.
	})
}

// reserveHoles reallocates blocks that the file has lost. The kernel may free blocks that hold only zeros.
func (p *Pool) reserveHoles(f *os.File, m imageMetadata) error {
	if m.Sparse {
		return nil
	}
	var st unix.Stat_t
	if err := unix.Fstat(int(f.Fd()), &st); err != nil || st.Blocks*512 >= st.Size {
		return err
	}
	return reserveBlocks(f, 0, st.Size)
}

// reserveHolesOf is like reserveHoles, but opens the file.
func (p *Pool) reserveHolesOf(kind, name string, m imageMetadata) error {
	f, err := os.OpenFile(p.path(kind, name, "disk"), os.O_RDWR, 0)
	if err != nil {
		return err
	}
	return errors.Join(p.reserveHoles(f, m), f.Close())
}

// Keep removes what a crash left of devices and of partly created or deleted volumes, erases expired volumes in the trash,
// and reallocates blocks that volumes have lost.
func (p *Pool) Keep(ctx context.Context) error {
	dir, err := p.lockDir()
	if err != nil {
		return err
	}
	defer dir.unlock()
	errs := []error{p.thawOnce(), p.tidyDevices(ctx)}
	// The exclusive lock proves that no operation is in progress.
	if err := unix.Flock(int(dir.lock.Fd()), unix.LOCK_EX|unix.LOCK_NB); err == nil {
		left, _ := filepath.Glob(p.path(".new-*"))
		gone, _ := filepath.Glob(p.path(".gone-*"))
		for _, f := range append(left, gone...) {
			if os.Remove(f) != nil { // a non-empty directory
				errs = append(errs, p.removeImageDir(f))
			}
		}
		errs = append(errs, unix.Flock(int(dir.lock.Fd()), unix.LOCK_SH))
	}
	errs = append(errs, p.expireTrash(), p.ProtectWrites())
	files, err := filepath.Glob(p.path("volumes", "*", "disk"))
	errs = append(errs, err)
	for _, name := range files {
		m, _, err := p.readMetadataAndSize("volumes", filepath.Base(filepath.Dir(name)))
		if err != nil && disks.CodeOf(err) == disks.NotFound {
			continue // deleted concurrently, or another program's file, which may be sparse on purpose
		}
		if err := p.reserveHolesOf("volumes", filepath.Base(filepath.Dir(name)), m); err != nil && !errors.Is(err, fs.ErrNotExist) {
			errs = append(errs, fmt.Errorf("reserve the blocks of %s: %w", name, err))
		}
	}
	p.unshareSnapshots(ctx)
	return errors.Join(errs...)
}
