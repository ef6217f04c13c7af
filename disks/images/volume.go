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

	"github.com/tripod-cluster/tripod/disks"
	"github.com/tripod-cluster/tripod/disks/filesystem"
	"github.com/tripod-cluster/tripod/disks/loop"
	"github.com/tripod-cluster/tripod/internal/atomicfile"
)

// meta is volume.json, of volumes and snapshots. The size is that of the file beside it.
type meta struct {
	Format  int          `json:"format"`
	FSType  string       `json:"fsType,omitempty"` // empty: raw blocks
	From    disks.Source `json:"from"`
	Created time.Time    `json:"created"`
	Owner   disks.Owner  `json:"owner,omitzero"`
	// Sparse is set if an overcommitted pool made it: it takes blocks only when they are written.
	Sparse bool `json:"sparse,omitempty"`
	// SectorSize is that of a raw volume's device, in bytes; 0 until the volume is first opened.
	SectorSize int `json:"sectorSize,omitempty"`
	// Unshared is set on a snapshot once it has been rewritten to blocks of its own.
	Unshared bool `json:"unshared,omitempty"`
	// Written is the time of the disk's last change that it was given when it became a volume, in nanoseconds: unwritten, as
	// its file system keeps it. Whoever writes to it later, by a device or by hand, changes that time, and has it on the
	// host's disk with what he flushes.
	Written   int64 `json:"written,omitempty"`
	untouched bool  // it is that time still
}

// unwritten is long past, so that no clock gives it to a disk that was written to: not one that is set back, and not that
// of a file system which counts whole seconds. Tools that take files' times away set them to 0 or 1.
var unwritten = time.Unix(500_000_000, 0)

func readMeta(dir string) (m meta, err error) {
	path := filepath.Join(dir, "volume.json")
	b, err := os.ReadFile(path)
	if err != nil {
		return m, err
	}
	if err := json.Unmarshal(b, &m); err != nil {
		return m, fmt.Errorf("%s is damaged: %w", path, err)
	}
	if m.Format > format {
		return m, fmt.Errorf("%s was made by a newer noded (format %d)", path, m.Format)
	}
	return m, nil
}

// writeMeta replaces volume.json atomically, and flushes the directory too.
func writeMeta(dir string, m meta) error {
	b, err := json.Marshal(m)
	if err != nil {
		return err
	}
	return atomicfile.Write(filepath.Join(dir, "volume.json"), strings.NewReader(string(b)+"\n"), 0o600)
}

// read gives what is in a directory of volumes or snapshots; NotFound: nothing.
func (p *Pool) read(kind, name string) (m meta, size int64, err error) {
	i, err := os.Stat(p.path(kind, name, "disk"))
	if err == nil {
		m, err = readMeta(p.path(kind, name))
	}
	if errors.Is(err, fs.ErrNotExist) {
		return m, 0, disks.Errorf(disks.NotFound, "pool %s has no %s of the name %s", p.cfg.Name, strings.TrimSuffix(kind, "s"), name)
	}
	if err != nil {
		return m, 0, fmt.Errorf("pool %s: %w", p.cfg.Name, err)
	}
	m.untouched = m.Written != 0 && m.Written == i.ModTime().UnixNano()
	return m, i.Size(), nil
}

func (p *Pool) list(kind string, add func(name string, m meta, size int64)) error {
	in, err := p.enter()
	if err != nil {
		return err
	}
	defer in.done()
	entries, err := os.ReadDir(p.path(kind))
	if err != nil {
		return fmt.Errorf("pool %s: %w", p.cfg.Name, err)
	}
	for _, e := range entries {
		m, size, err := p.read(kind, e.Name())
		if disks.CodeOf(err) == disks.NotFound {
			continue // deleted since, or not ours
		}
		if err != nil {
			return err
		}
		add(e.Name(), m, size)
	}
	return nil
}

// Volumes are all that the pool has.
func (p *Pool) Volumes() (out []disks.Volume, err error) {
	err = p.list("volumes", func(name string, m meta, size int64) { out = append(out, m.volume(name, size)) })
	return out, err
}

// Volume is one of them.
func (p *Pool) Volume(name string) (disks.Volume, error) {
	in, err := p.enter()
	if err != nil {
		return disks.Volume{}, err
	}
	defer in.done()
	m, size, err := p.read("volumes", name)
	return m.volume(name, size), err
}

func (m meta) volume(name string, size int64) disks.Volume {
	return disks.Volume{Name: name, Size: size, FSType: m.FSType, From: m.From, Created: m.Created, Owner: m.Owner, Blank: m.untouched && m.From == (disks.Source{})}
}

// Create makes a volume.
func (p *Pool) Create(ctx context.Context, w disks.Wish) (disks.Volume, error) {
	done, err := p.begin(ctx, "made", "volumes", w.Name)
	if err != nil {
		return disks.Volume{}, err
	}
	if err := p.jobs.Outcome("volumes", w.Name); err != nil {
		done()
		return disks.Volume{}, err
	}
	if m, size, err := p.read("volumes", w.Name); disks.CodeOf(err) != disks.NotFound || err == nil {
		defer done()
		if err == nil && (size < w.Size || w.Limit > 0 && size > w.Limit || m.FSType != w.FSType || m.From != w.From) {
			err = disks.Errorf(disks.AlreadyExists, "pool %s has a volume %s of %s that is not what is asked for", p.cfg.Name, w.Name, disks.Bytes(size))
		}
		return m.volume(w.Name, size), err
	}
	m := meta{Format: format, FSType: w.FSType, From: w.From, Owner: w.Owner, Created: time.Now().UTC().Truncate(time.Second)}
	if w.From == (disks.Source{}) {
		defer done()
		m.untouched, m.Sparse = true, p.overcommits()
		size, err := disks.Fit(w.Size, w.Limit, filesystem.Smallest(w.FSType), unit)
		if err != nil {
			return disks.Volume{}, err
		}
		err = p.put(ctx, "volumes", w.Name, m, func(f *os.File) error { return p.grow(f, 0, size, m.Sparse) }, func(ctx context.Context, f *os.File) error {
			if w.FSType == "" {
				return nil
			}
			end, err := p.turn(ctx)
			if err != nil {
				return err
			}
			defer end()
			return filesystem.Make(ctx, w.FSType, f.Name(), true)
		})
		return m.volume(w.Name, size), err
	}
	return p.copyOf(ctx, w, m, done)
}

// put makes a volume or snapshot: take gets it its blocks, and fill fills them. It is there at once
// and whole, or not.
func (p *Pool) put(ctx context.Context, kind, name string, m meta, take func(*os.File) error, fill func(context.Context, *os.File) error) (err error) {
	if err := p.writable(); err != nil {
		return err
	}
	tmp, err := os.MkdirTemp(p.cfg.Dir, ".new-")
	if err != nil {
		return fmt.Errorf("pool %s: %w", p.cfg.Name, err)
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, p.discard(tmp))
		}
	}()
	f, err := os.OpenFile(filepath.Join(tmp, "disk"), os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return fmt.Errorf("pool %s: %w", p.cfg.Name, err)
	}
	defer f.Close()
	overwrite(f)
	if err := take(f); err != nil {
		return err
	}
	if err := fill(ctx, f); err != nil {
		return fmt.Errorf("pool %s: make %s: %w", p.cfg.Name, name, err)
	}
	if ctx.Err() != nil { // who asked has gone, perhaps to delete it
		return disks.Errorf(disks.Aborted, "make %s: %w", name, context.Cause(ctx))
	}
	err = os.Chtimes(f.Name(), time.Time{}, unwritten)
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
		return fmt.Errorf("pool %s: make %s: %w", p.cfg.Name, name, err)
	}
	return nil
}

// overwrite has a file system that writes elsewhere what is changed write it in place: else blocks
// that are reserved are of no use. Other file systems do so, and know no such flag.
func overwrite(f *os.File) {
	const noCopy = 0x00800000 // FS_NOCOW_FL
	if flags, err := unix.IoctlGetInt(int(f.Fd()), unix.FS_IOC_GETFLAGS); err == nil {
		_ = unix.IoctlSetPointerInt(int(f.Fd()), unix.FS_IOC_SETFLAGS, flags|noCopy)
	}
}

// grow extends the file to that size, if the pool has the space, and reserves its blocks unless it is sparse.
func (p *Pool) grow(f *os.File, from, to int64, sparse bool) error {
	p.room.Lock()
	defer p.room.Unlock()
	if err := p.has(to-from, sparse); err != nil {
		return err
	}
	return p.extend(f, from, to, sparse)
}

// has says whether there is room for so many bytes.
func (p *Pool) has(size int64, sparse bool) error {
	s, err := p.look()
	free := s.free
	if !sparse {
		free = s.reservable
	}
	if err != nil || size <= free {
		return err
	}
	why := disks.OvercommitHint
	if sparse && p.overcommits() {
		why = fmt.Sprintf("its overcommitRatio in noded.yaml is %d", p.cfg.OvercommitRatio)
	}
	return disks.Errorf(disks.ResourceExhausted, "pool %s has %s left, %s are asked for; %s of its disk are kept for the host; %s",
		p.cfg.Name, disks.Bytes(free), disks.Bytes(size), disks.Bytes(s.kept), why)
}

// extend leaves the file as it was when there are no blocks.
func (p *Pool) extend(f *os.File, from, to int64, sparse bool) (err error) {
	if sparse {
		err = f.Truncate(to)
	} else {
		err = reserve(f, from, to)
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
		return disks.Errorf(disks.OutOfRange, "pool %s: its file system has no files of %s: %w", p.cfg.Name, disks.Bytes(to), err)
	}
	return fmt.Errorf("pool %s: reserve %s: %w", p.cfg.Name, disks.Bytes(to-from), err)
}

// hold takes a volume's name and opens its disk, until done; a nil disk: there is no such volume.
func (p *Pool) hold(ctx context.Context, what, name string) (f *os.File, done func(), err error) {
	end, err := p.begin(ctx, what, "volumes", name)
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

// Delete deletes a volume that nobody uses.
func (p *Pool) Delete(ctx context.Context, name string) error {
	return p.delete(ctx, name, func() error { return nil })
}

// DeleteUntouched deletes a volume that nobody uses, and that nobody has written to since it was made.
func (p *Pool) DeleteUntouched(ctx context.Context, name string) error {
	return p.delete(ctx, name, func() error {
		m, _, err := p.read("volumes", name)
		if err == nil && !m.untouched {
			err = disks.Errorf(disks.AlreadyExists, "volume %s may have been written to since it was made", name)
		}
		return err
	})
}

// delete asks refuse at once, and again when nobody can write to the volume by a device any more.
func (p *Pool) delete(ctx context.Context, name string, refuse func() error) error {
	p.jobs.End("volumes", name) // a copy that is no more wanted
	f, done, err := p.hold(ctx, "deleted", name)
	if err != nil {
		return err
	}
	defer done()
	if f == nil {
		return nil
	}
	if err := refuse(); err != nil {
		return err
	}
	// The kernel frees a device shortly after it was unmounted.
	for patience := time.After(2 * time.Second); ; {
		d, err := loop.Find(f)
		if err != nil {
			return err
		}
		if d == nil {
			break
		}
		d.Close()
		select {
		case <-time.After(20 * time.Millisecond):
			continue
		case <-patience:
		case <-ctx.Done():
		}
		return disks.Errorf(disks.FailedPrecondition, "volume %s is in use: %s", name, describeUse("/sys/block", d.Name()))
	}
	if err := refuse(); err != nil {
		return err
	}
	return p.remove("volumes", name)
}

// describeUse says what keeps a device busy, or how to find out. sysBlock is /sys/block.
func describeUse(sysBlock, device string) string {
	holders, _ := os.ReadDir(filepath.Join(sysBlock, filepath.Base(device), "holders")) // none if it cannot be read
	if len(holders) == 0 {
		return fmt.Sprintf("%s is mounted or open (`grep %s /proc/*/mountinfo` finds by whom)", device, device)
	}
	return fmt.Sprintf("the host has activated %s on top of %s: `lsblk %s` shows it, and `vgchange -an`, `mdadm --stop` or `dmsetup remove` deactivates it",
		holders[0].Name(), device, device)
}

// remove takes a volume or snapshot out of sight at once, and then frees its blocks.
func (p *Pool) remove(kind, name string) error {
	tmp := p.path(".gone-" + rand.Text())
	if err := atomicfile.Rename(p.path(kind, name), tmp); err != nil {
		return fmt.Errorf("pool %s: delete %s: %w", p.cfg.Name, name, err)
	}
	return p.discard(tmp)
}

// discard removes a directory of volume or snapshot: the files that it can have, and nothing else.
func (p *Pool) discard(dir string) error {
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

// Grow gives a volume more blocks, and its device, if it has one.
func (p *Pool) Grow(ctx context.Context, name string, size, limit int64) (disks.Volume, error) {
	done, err := p.begin(ctx, "changed", "volumes", name)
	if err != nil {
		return disks.Volume{}, err
	}
	defer done()
	m, was, err := p.read("volumes", name)
	if err != nil {
		return disks.Volume{}, err
	}
	if was >= size {
		if limit > 0 && was > limit {
			return disks.Volume{}, disks.Errorf(disks.OutOfRange, "volume %s has %s, and volumes do not shrink", name, disks.Bytes(was))
		}
		return m.volume(name, was), nil
	}
	if size, err = disks.Fit(size, limit, 0, unit); err != nil {
		return disks.Volume{}, err
	}
	f, err := os.OpenFile(p.path("volumes", name, "disk"), os.O_RDWR, 0)
	if err != nil {
		return disks.Volume{}, fmt.Errorf("pool %s: %w", p.cfg.Name, err)
	}
	defer f.Close()
	if err := p.grow(f, was, size, m.Sparse); err != nil {
		return disks.Volume{}, err
	}
	if err := f.Sync(); err != nil {
		return disks.Volume{}, fmt.Errorf("pool %s: grow %s: %w", p.cfg.Name, name, err)
	}
	d, err := loop.Find(f)
	if err != nil {
		return disks.Volume{}, err
	}
	if d != nil {
		defer d.Close()
		if err := d.Grow(); err != nil {
			return disks.Volume{}, err
		}
	}
	return m.volume(name, size), nil
}

// Open gives the volume's loop device.
func (p *Pool) Open(ctx context.Context, name string) (disks.Device, error) {
	p.sources.cancel(name)
	done, err := p.begin(ctx, "opened", "volumes", name)
	if err != nil {
		return nil, err
	}
	defer done()
	m, _, err := p.read("volumes", name)
	if err != nil {
		return nil, err
	}
	f, err := os.OpenFile(p.path("volumes", name, "disk"), os.O_RDWR, 0)
	if err != nil {
		return nil, fmt.Errorf("pool %s: %w", p.cfg.Name, err)
	}
	defer f.Close()
	if err := p.refill(f, m); err != nil {
		p.cfg.Log.Warn("a volume has not all of its blocks reserved: it may fail when the host's disk is full", "volume", name, "err", err)
	}
	sectorSize, err := p.sectorSize(ctx, name, m, f)
	if err != nil {
		return nil, fmt.Errorf("volume %s: %w", disks.Handle(p.cfg.Name, name), err)
	}
	d, err := loop.AttachWithSectorSize(ctx, f, sectorSize, strayed)
	if err != nil {
		return nil, fmt.Errorf("volume %s: %w", disks.Handle(p.cfg.Name, name), err)
	}
	return d, nil
}

// strayed refuses a volume that is still mounted from a file that it had before its pool was
// moved: what pods write there is not in the file that is here now.
func strayed(d *loop.Device) error {
	on, err := mountOf(d)
	if err != nil || on == "" { // another host's, or of nobody
		return err
	}
	return disks.Errorf(disks.FailedPrecondition, "it is mounted on %s from a file that was moved or deleted since: what was written there is on %s alone; copy what you need, and unmount it", on, d.Name())
}

// Release has the volume's loop device go with its last user.
func (p *Pool) Release(ctx context.Context, name string) error {
	f, done, err := p.hold(ctx, "released", name)
	if err != nil {
		return err
	}
	defer done()
	if f == nil {
		return nil
	}
	d, err := loop.Find(f)
	if d == nil {
		return err
	}
	defer d.Close()
	return d.Hold(false)
}

// refill reserves blocks that the file gave back: the kernel frees some where only zeros are.
func (p *Pool) refill(f *os.File, m meta) error {
	if m.Sparse {
		return nil
	}
	var st unix.Stat_t
	if err := unix.Fstat(int(f.Fd()), &st); err != nil || st.Blocks*512 >= st.Size {
		return err
	}
	return reserve(f, 0, st.Size)
}

// Keep removes what a crash left half made or half deleted, and reserves what volumes gave back.
func (p *Pool) Keep(ctx context.Context) error {
	in, err := p.enter()
	if err != nil {
		return err
	}
	defer in.done()
	errs := []error{p.thawOnce()}
	// Alone in the pool, nothing is half done.
	if err := unix.Flock(int(in.lock.Fd()), unix.LOCK_EX|unix.LOCK_NB); err == nil {
		left, _ := filepath.Glob(p.path(".new-*"))
		gone, _ := filepath.Glob(p.path(".gone-*"))
		for _, f := range append(left, gone...) {
			if os.Remove(f) != nil { // no file, and no empty directory
				errs = append(errs, p.discard(f))
			}
		}
		errs = append(errs, unix.Flock(int(in.lock.Fd()), unix.LOCK_SH))
	}
	files, err := filepath.Glob(p.path("volumes", "*", "disk"))
	errs = append(errs, err)
	for _, name := range files {
		m, _, err := p.read("volumes", filepath.Base(filepath.Dir(name)))
		if err != nil && disks.CodeOf(err) == disks.NotFound {
			continue // deleted since, or somebody else's, who may want it sparse
		}
		f, err := os.OpenFile(name, os.O_RDWR, 0)
		if err == nil {
			err = errors.Join(p.refill(f, m), f.Close())
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			errs = append(errs, fmt.Errorf("reserve the blocks of %s: %w", name, err))
		}
	}
	p.unshareSnapshots(ctx)
	return errors.Join(errs...)
}
