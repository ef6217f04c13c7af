// Package images keeps the volumes of a pool as files in a directory, each with a file
// system in it, on a loop device while it is used. So a volume has its real size on every
// file system of the host: its blocks are reserved when it is made, and when it is full,
// it alone is.
//
//	pool.json                 which pool this is
//	volumes/NAME/disk         the volume's blocks
//	volumes/NAME/volume.json  what it was made as
//	snapshots/NAME/…          the same of snapshots
//	.new-…, .gone-…           what is being made or deleted; left by a crash, Keep removes it
//
// A volume appears and disappears by the rename of its directory, so that a power cut
// leaves it whole or not there at all.
package images

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"

	"golang.org/x/sys/unix"

	"github.com/tripod-cluster/tripod/disks"
	"github.com/tripod-cluster/tripod/disks/loop"
	"github.com/tripod-cluster/tripod/internal/atomicfile"
)

// Config is what a pool is made of.
type Config struct {
	Name string
	Dir  string
	// MakeDir says that the directory is made when it is missing. Else that is an error: its disk may not be mounted.
	MakeDir bool
	// Known says whether the pool that was found in the directory is the one that it shall be;
	// an empty id asks whether there may be a new one.
	Known func(id string) error
	// Spare is how much of the file system's size is left to others.
	Spare func(size int64) int64
	Log   *slog.Logger
	// OvercommitRatio, if above 1, makes new volumes sparse files, and lets their sizes add up to that many
	// times the disk space that the pool may use. Volumes that were made with reserved blocks keep them.
	OvercommitRatio int
}

// Pool is a disks.Backend.
type Pool struct {
	cfg  Config
	room sync.Mutex // from the look at what is free until it is taken
	busy disks.Busy // volumes and snapshots that something is done with
	make chan struct{}
	jobs disks.Jobs
	thaw sync.Once // what a crash left frozen

	sources   sourceCopies
	unsharing unsharer

	mu    sync.Mutex
	as    string // the id of the pool that was looked at
	able  error  // whether it can keep volumes
	clone error  // whether it can copy what is used
}

var _ disks.Backend = (*Pool)(nil)

// New makes a pool of a directory, which may be missing as yet.
func New(c Config) *Pool {
	return &Pool{cfg: c, make: make(chan struct{}, 8), unsharing: unsharer{slot: make(chan struct{}, 1)}}
}

const format = 1

type identity struct {
	Format int    `json:"format"`
	ID     string `json:"id"`
}

// in holds the pool's directory while something is done in it. While it is held, nobody removes
// leftovers.
type in struct{ lock *os.File }

func (i in) done() { i.lock.Close() }

// enter makes sure that the directory is the pool, and not the place where its disk shall be mounted.
func (p *Pool) enter() (in, error) {
	fail := func(err error) (in, error) {
		return in{}, disks.Errorf(disks.FailedPrecondition, "pool %s: %w", p.cfg.Name, err)
	}
	if p.cfg.MakeDir {
		if err := os.MkdirAll(p.cfg.Dir, 0o700); err != nil {
			return fail(err)
		}
	}
	dir, err := os.Open(p.cfg.Dir)
	if errors.Is(err, fs.ErrNotExist) {
		if p.cfg.Known("") != nil { // there was a pool, and an empty directory would not be it
			return fail(fmt.Errorf("%s is missing: mount its disk", p.cfg.Dir))
		}
		return fail(fmt.Errorf("%s is missing: mount its disk, or make the directory", p.cfg.Dir))
	}
	if err != nil {
		return fail(err)
	}
	if err := unix.Flock(int(dir.Fd()), unix.LOCK_SH); err != nil {
		dir.Close()
		return fail(fmt.Errorf("lock %s: %w", p.cfg.Dir, err))
	}
	id, err := p.identify(dir)
	if err == nil {
		err = p.cfg.Known(id)
	}
	if err == nil {
		err = p.probe(id)
	}
	if err != nil {
		dir.Close()
		return fail(err)
	}
	return in{dir}, nil
}

func (p *Pool) identify(dir *os.File) (string, error) {
	path := p.path("pool.json")
	b, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		if err := p.cfg.Known(""); err != nil {
			return "", err
		}
		if err := unix.Flock(int(dir.Fd()), unix.LOCK_EX); err != nil {
			return "", fmt.Errorf("lock %s: %w", p.cfg.Dir, err)
		}
		defer func() { _ = unix.Flock(int(dir.Fd()), unix.LOCK_SH) }()  // less than what it has: not refused
		if b, err = os.ReadFile(path); errors.Is(err, fs.ErrNotExist) { // two may have come at once
			b, _ = json.Marshal(identity{Format: format, ID: rand.Text()})
			err = atomicfile.Write(path, strings.NewReader(string(b)+"\n"), 0o600)
		}
	}
	if err != nil {
		return "", err
	}
	var i identity
	if err := json.Unmarshal(b, &i); err != nil || i.ID == "" {
		return "", fmt.Errorf("%s is damaged: %w", path, errors.Join(err, errors.New("it has no id")))
	}
	if i.Format > format {
		return "", fmt.Errorf("%s was made by a newer noded (format %d)", p.cfg.Dir, i.Format)
	}
	return i.ID, nil
}

// probe tries, once for each disk, what volumes need of it.
func (p *Pool) probe(id string) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.as == id && p.able == nil {
		return nil
	}
	p.able, p.clone = p.try()
	p.as = id
	return p.able
}

// clones says whether files can share blocks here, and else why not.
func (p *Pool) clones() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.clone
}

func (p *Pool) try() (able, clone error) {
	if err := loop.Available(); err != nil {
		return err, nil
	}
	for _, d := range []string{"volumes", "snapshots"} {
		if err := os.Mkdir(p.path(d), 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
			return err, nil
		}
	}
	var st unix.Statfs_t
	if err := unix.Statfs(p.cfg.Dir, &st); err != nil {
		return fmt.Errorf("ask the file system of %s: %w", p.cfg.Dir, err), nil
	}
	if st.Type == unix.TMPFS_MAGIC || st.Type == unix.RAMFS_MAGIC {
		return fmt.Errorf("%s is in memory: volumes would not survive a reboot", p.cfg.Dir), nil
	}
	var f [2]*os.File
	for i := range f {
		var err error
		if f[i], err = os.CreateTemp(p.cfg.Dir, ".new-try-*"); err != nil {
			return err, nil
		}
		defer f[i].Close()
		defer os.Remove(f[i].Name())
	}
	if err := reserve(f[0], 0, 1<<20); err != nil {
		return fmt.Errorf("the file system of %s cannot reserve blocks: %w", p.cfg.Dir, err), nil
	}
	if err := unix.IoctlFileClone(int(f[1].Fd()), int(f[0].Fd())); err != nil {
		return nil, fmt.Errorf("the file system of %s cannot share blocks between files (reflink), as xfs and btrfs can", p.cfg.Dir)
	}
	return nil, nil
}

func (p *Pool) path(parts ...string) string {
	return filepath.Join(append([]string{p.cfg.Dir}, parts...)...)
}

// begin takes a name and enters the pool.
func (p *Pool) begin(ctx context.Context, what, kind, name string) (done func(), err error) {
	free, err := p.busy.Take(ctx, what, kind, name)
	if err != nil {
		return nil, err
	}
	in, err := p.enter()
	if err != nil {
		free()
		return nil, err
	}
	return func() { in.done(); free() }, nil
}

// turn waits for one of a few places: many tools at once take longer than one after the other.
func (p *Pool) turn(ctx context.Context) (end func(), err error) {
	select {
	case p.make <- struct{}{}:
		return func() { <-p.make }, nil
	case <-ctx.Done():
		return nil, disks.Errorf(disks.Aborted, "pool %s: %d volumes are being made: %w", p.cfg.Name, cap(p.make), context.Cause(ctx))
	}
}
