package images

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"time"

	"github.com/moby/sys/mountinfo"
	"golang.org/x/sys/unix"

	"github.com/tripod-cluster/tripod/disks"
	"github.com/tripod-cluster/tripod/disks/filesystem"
	"github.com/tripod-cluster/tripod/disks/loop"
)

// Where the disk's file system can share blocks between files, a copy's contents are fixed at once, also
// of a volume in use: what had been written by then is in it, as after a power cut. It then gets
// blocks of its own (unshare.go). Elsewhere
// it is copied, which may take longer than anybody waits for an answer: it goes on, and who
// asks again gets it when it is done. Meanwhile nobody may write to what is copied.

// copyOf makes a volume of a snapshot or of another volume.
func (p *Pool) copyOf(ctx context.Context, w disks.Wish, m meta, done func()) (disks.Volume, error) {
	kind, from := "volumes", w.From.Volume
	if w.From.Snapshot != "" {
		kind, from = "snapshots", w.From.Snapshot
	}
	src, size, err := p.read(kind, from)
	switch {
	case err != nil:
	case src.FSType != w.FSType:
		err = disks.Errorf(disks.InvalidArgument, "%s has %s, and so has a copy of it, not %s", from, contents(src.FSType), contents(w.FSType))
	case w.Limit > 0 && size > w.Limit:
		err = disks.Errorf(disks.OutOfRange, "%s has %s, and a copy of it is no smaller", from, disks.Bytes(size))
	default:
		size, err = disks.Fit(max(size, w.Size), w.Limit, 0, unit)
	}
	if err != nil {
		done()
		return disks.Volume{}, err
	}
	m = p.inherit(m, src)
	return m.volume(w.Name, size), p.copy(ctx, kind, from, "volumes", w.Name, m, size, done)
}

// inherit gives a copy the properties of its source. Only a copy of a sparse file may be sparse:
// it goes on sharing blocks, which would cost any other source its reservation.
func (p *Pool) inherit(m, src meta) meta {
	m.Sparse, m.SectorSize = src.Sparse && p.overcommits(), src.SectorSize
	return m
}

func contents(fs string) string {
	if fs == "" {
		return "raw blocks"
	}
	return "the file system " + fs
}

// copy makes a volume or snapshot of another. It calls done when it is over, which may be later.
func (p *Pool) copy(ctx context.Context, kind, from, to, name string, m meta, size int64, done func()) error {
	f, err := os.Open(p.path(kind, from, "disk"))
	if err != nil {
		done()
		return fmt.Errorf("pool %s: %w", p.cfg.Name, err)
	}
	part := func(ctx context.Context, dst *os.File) error {
		if err := filesystem.Settled(m.FSType, dst); err != nil || to == "snapshots" { // nobody mounts one
			return err
		}
		return filesystem.Part(ctx, m.FSType, dst.Name())
	}
	reason := p.clones()
	end := func() { f.Close(); done() }
	if reason == nil {
		if err := flush(f); err != nil {
			end()
			return fmt.Errorf("pool %s: write out what %s has in memory: %w", p.cfg.Name, from, err)
		}
		share := func(dst *os.File) error { return p.share(dst, f, size, m.Sparse) }
		if to == "snapshots" || m.Sparse {
			defer end()
			return p.put(ctx, to, name, m, share, part)
		}
		// A volume cannot be rewritten once a pod may write to it.
		return p.jobs.Run(ctx, "copied", to, name, func(ctx context.Context) error {
			defer end()
			return p.put(ctx, to, name, m, share, func(ctx context.Context, dst *os.File) error {
				if err := unshare(ctx, dst); err != nil {
					return err
				}
				return part(ctx, dst)
			})
		})
	}
	wanted := context.Background() // ends when a pod wants the source
	if kind == "volumes" {
		free, err := p.busy.Take(ctx, "copied", kind, from)
		if err != nil {
			end()
			return err
		}
		var unregister func()
		wanted, unregister = p.sources.register(from)
		was := end
		end = func() { unregister(); free(); was() }
		d, err := loop.Find(f)
		if d != nil {
			d.Close()
			err = disks.Errorf(disks.FailedPrecondition, "volume %s is in use, and cannot be copied meanwhile: %w; stop its pods", from, reason)
		}
		if err != nil {
			end()
			return err
		}
	}
	return p.jobs.Run(ctx, "copied", to, name, func(ctx context.Context) error {
		defer end()
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		defer context.AfterFunc(wanted, cancel)()
		err := p.put(ctx, to, name, m, func(dst *os.File) error { return p.growForCopy(dst, f, size, m.Sparse) }, func(ctx context.Context, dst *os.File) error {
			if err := errors.Join(transfer(ctx, dst, f), wanted.Err()); err != nil {
				return err
			}
			return part(ctx, dst)
		})
		if err != nil && wanted.Err() != nil {
			return disks.Errorf(disks.FailedPrecondition, "the copy of volume %s was cancelled because a pod started to use the volume: %w; keep its pods stopped until the copy is ready", from, reason)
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
		if err := p.has(st.Blocks*512, false); err != nil {
			return err
		}
	}
	return p.grow(dst, 0, size, sparse)
}

// share has dst begin with the blocks of src. When either is written to, it needs blocks of its
// own: there is room for them, and it is kept (see usage).
func (p *Pool) share(dst, src *os.File, size int64, sparse bool) error {
	p.room.Lock()
	defer p.room.Unlock()
	if err := p.has(size, sparse); err != nil {
		return err
	}
	thaw, err := freeze(src)
	if err != nil {
		return fmt.Errorf("pool %s: %w", p.cfg.Name, err)
	}
	err = unix.IoctlFileClone(int(dst.Fd()), int(src.Fd()))
	if err := errors.Join(err, thaw()); err != nil {
		return fmt.Errorf("share the blocks of %s: %w", src.Name(), err)
	}
	return p.extend(dst, 0, size, sparse)
}

// From the kernel's include/uapi/linux/fs.h.
const (
	fiFreeze = 0xc0045877
	fiThaw   = 0xc0045878
)

// freeze holds up those who write to a btrfs in the file, if it is mounted here, until thaw. What it
// has in its log is in its trees then: a copy gets an identity of its own, and its log none.
func freeze(f *os.File) (thaw func() error, err error) {
	none := func() error { return nil }
	dir, err := mounted(f, "btrfs")
	if dir == nil {
		return none, err
	}
	if err := unix.IoctlSetPointerInt(int(dir.Fd()), fiFreeze, 0); err != nil {
		dir.Close()
		return none, fmt.Errorf("freeze %s: %w", dir.Name(), err)
	}
	return func() error {
		defer dir.Close()
		if err := unix.IoctlSetPointerInt(int(dir.Fd()), fiThaw, 0); err != nil {
			return fmt.Errorf("thaw %s, which `fsfreeze -u` does too: %w", dir.Name(), err)
		}
		return nil
	}, nil
}

// thawOnce thaws what a crash left frozen. Who asks for copies waits for it.
func (p *Pool) thawOnce() (err error) {
	p.thaw.Do(func() {
		p.room.Lock()
		defer p.room.Unlock()
		files, _ := filepath.Glob(p.path("volumes", "*", "disk"))
		for _, name := range files {
			f, e := os.Open(name)
			if e != nil {
				continue // deleted since
			}
			dir, e := mounted(f, "btrfs")
			if dir != nil {
				if e = unix.IoctlSetPointerInt(int(dir.Fd()), fiThaw, 0); errors.Is(e, unix.EINVAL) {
					e = nil // it is not frozen
				}
				dir.Close()
			}
			f.Close()
			err = errors.Join(err, e)
		}
	})
	return err
}

// transfer copies what is written in src to dst, which reads as zeros.
func transfer(ctx context.Context, dst, src *os.File) error {
	const step = 64 << 20
	for at := int64(0); ; {
		from, err := unix.Seek(int(src.Fd()), at, unix.SEEK_DATA)
		if errors.Is(err, unix.ENXIO) {
			return nil
		}
		if err != nil {
			return err
		}
		to, err := unix.Seek(int(src.Fd()), from, unix.SEEK_HOLE)
		if err != nil {
			return err
		}
		for at = from; at < to; {
			if ctx.Err() != nil {
				return context.Cause(ctx)
			}
			n := min(step, to-at)
			if _, err := src.Seek(at, io.SeekStart); err != nil {
				return err
			}
			if _, err := dst.Seek(at, io.SeekStart); err != nil {
				return err
			}
			if _, err := io.CopyN(dst, src, n); err != nil {
				return err
			}
			at += n
		}
	}
}

// flush has the file system in the file, if it is mounted here, write out what it has in memory.
func flush(f *os.File) error {
	dir, err := mounted(f, "")
	if err != nil {
		return err
	}
	if dir != nil {
		defer dir.Close()
		return unix.Syncfs(int(dir.Fd()))
	}
	d, err := loop.Find(f)
	if d == nil {
		return err
	}
	defer d.Close()
	return d.Sync()
}

// mounted opens the root of the file system in the file; nil: it is not mounted here, or another one
// than was asked for.
func mounted(f *os.File, fs string) (*os.File, error) {
	d, err := loop.Find(f)
	if d == nil {
		return nil, err
	}
	defer d.Close()
	on, err := mountsOf(d)
	if len(on) == 0 || fs != "" && on[0].FSType != fs {
		return nil, err
	}
	return os.Open(on[0].Mountpoint)
}

// mountOf is a directory on which the device is mounted; empty: none.
func mountOf(d *loop.Device) (string, error) {
	on, err := mountsOf(d)
	if len(on) == 0 {
		return "", err
	}
	return on[0].Mountpoint, nil
}

func mountsOf(d *loop.Device) ([]*mountinfo.Info, error) {
	major, minor, err := d.Number()
	if err != nil {
		return nil, err
	}
	on, err := mountinfo.GetMounts(func(i *mountinfo.Info) (skip, stop bool) {
		is := i.Major == int(major) && i.Minor == int(minor) || i.Source == d.Name() // btrfs has numbers of its own
		return !is, is
	})
	if err != nil {
		return nil, fmt.Errorf("read the mount table: %w", err)
	}
	return on, nil
}

// Snapshots are all that the pool has.
func (p *Pool) Snapshots() (out []disks.Snapshot, err error) {
	err = p.list("snapshots", func(name string, m meta, size int64) { out = append(out, m.snapshot(name, size)) })
	return out, err
}

func (m meta) snapshot(name string, size int64) disks.Snapshot {
	return disks.Snapshot{Name: name, Volume: m.From.Volume, Size: size, FSType: m.FSType, Created: m.Created}
}

// Snapshot is one of them.
func (p *Pool) Snapshot(name string) (disks.Snapshot, error) {
	in, err := p.enter()
	if err != nil {
		return disks.Snapshot{}, err
	}
	defer in.done()
	m, size, err := p.read("snapshots", name)
	return m.snapshot(name, size), err
}

// Snap makes a snapshot.
func (p *Pool) Snap(ctx context.Context, name, volume string) (disks.Snapshot, error) {
	done, err := p.begin(ctx, "made", "snapshots", name)
	if err != nil {
		return disks.Snapshot{}, err
	}
	if err := p.jobs.Outcome("snapshots", name); err != nil {
		done()
		return disks.Snapshot{}, err
	}
	if m, size, err := p.read("snapshots", name); disks.CodeOf(err) != disks.NotFound || err == nil {
		defer done()
		if err == nil && m.From.Volume != volume {
			err = disks.Errorf(disks.AlreadyExists, "pool %s has a snapshot %s of another volume, %s", p.cfg.Name, name, m.From.Volume)
		}
		return m.snapshot(name, size), err
	}
	src, size, err := p.read("volumes", volume)
	if err != nil {
		done()
		return disks.Snapshot{}, err
	}
	m := meta{Format: format, FSType: src.FSType, From: disks.Source{Volume: volume}, Created: time.Now().UTC().Truncate(time.Second)}
	m = p.inherit(m, src)
	if err := p.copy(ctx, "volumes", volume, "snapshots", name, m, size, done); err != nil {
		return m.snapshot(name, size), err
	}
	p.unshareSnapshot(ctx, name)
	return m.snapshot(name, size), nil
}

// Unsnap deletes a snapshot. Volumes that were made of it stay.
func (p *Pool) Unsnap(ctx context.Context, name string) error {
	p.jobs.End("snapshots", name)
	p.jobs.End(unshareJob, name)
	done, err := p.begin(ctx, "deleted", "snapshots", name)
	if err != nil {
		return err
	}
	defer done()
	if _, err := os.Stat(p.path("snapshots", name)); errors.Is(err, os.ErrNotExist) {
		return nil
	}
	return p.remove("snapshots", name)
}
