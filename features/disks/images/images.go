// Package images is the storage backend for directory pools. Each volume is an image file that is attached to a loop
// device while it is in use. This enforces the volume's size on any host file system: its blocks are reserved at
// creation, and a full volume affects no other. Without reflinks, a device-mapper device on top allows snapshots for backups.
//
//	pool.json                 the pool's ID
//	volumes/NAME/disk         the image file
//	volumes/NAME/volume.json  the volume's metadata
//	snapshots/NAME/…          the same files for a snapshot
//	trash/NAME/…              the same files for a deleted volume
//	.new-…, .gone-…           being created or deleted; Keep removes those left by a crash
//
// A volume is created and deleted by renaming its directory, so a power failure leaves it either complete or absent.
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
	"sync/atomic"

	"golang.org/x/sys/unix"

	"github.com/tripod-cluster/tripod/api/disks"
	"github.com/tripod-cluster/tripod/features/disks/loop"
	"github.com/tripod-cluster/tripod/internal/host/atomicfile"
)

// Config configures a Pool.
type Config struct {
	Name string
	Dir  string
	// MakeDir creates the directory if it is missing. Otherwise a missing directory is an error, because its disk may
	// not be mounted.
	MakeDir bool
	// Known returns an error unless id, the pool ID found in the directory, is the expected one. With an empty id it
	// checks whether a new pool may be initialized.
	Known func(id string) error
	// Spare returns how many bytes of a file system of the given size must stay free for other users.
	Spare func(size int64) int64
	Log   *slog.Logger
	// OvercommitRatio, if above 1, makes new volumes sparse files, and lets their sizes add up to that many
	// times the disk space that the pool may use. Volumes that were made with reserved blocks keep them.
	OvercommitRatio int
}

// Pool implements disks.Backend with image files in a directory.
type Pool struct {
	cfg            Config
	spaceMu        sync.Mutex      // held from the free-space check until the space is allocated
	locks          disks.NameLocks // serializes operations per volume and snapshot
	mkfsSlots      chan struct{}
	jobs           disks.Jobs
	thawAfterCrash sync.Once // thaws file systems that a crash left frozen

	backupBytes      atomic.Int64 // promised to the copies of backups, and not yet allocated
	backupSnapshots  sync.Map     // the running *backupSnapshot of each volume, by the volume's name
	devicesTidy      atomic.Bool  // false until tidyDevices has succeeded
	runningCopies    runningCopies
	snapshotUnsharer snapshotUnsharer
	trashExpiry      disks.TrashExpiry

	mu               sync.Mutex
	lastProbedPoolID string // the ID of the pool that was last probed
	probeErr         error  // why the disk cannot store volumes, or nil
	reflinkErr       error  // why the disk does not support reflinks, or nil
}

var _ disks.Backend = (*Pool)(nil)

// New returns a pool for a directory, which need not exist yet.
func New(c Config) *Pool {
	return &Pool{cfg: c, mkfsSlots: make(chan struct{}, 8), snapshotUnsharer: snapshotUnsharer{semaphore: make(chan struct{}, 1)}}
}

const formatVersion = 1

type poolIdentity struct {
	Format int    `json:"format"`
	ID     string `json:"id"`
}

// dirLock is a shared lock on the pool's directory. Keep does not remove temporary files while an operation holds one.
type dirLock struct{ lock *os.File }

func (i dirLock) unlock() { i.lock.Close() }

// lockDir takes a shared lock on the directory and verifies that it holds this pool, rather than being the empty mount
// point of the pool's disk.
func (p *Pool) lockDir() (dirLock, error) {
	fail := func(err error) (dirLock, error) {
		return dirLock{}, disks.Errorf(disks.FailedPrecondition, "pool %s: %w", p.cfg.Name, err)
	}
	if p.cfg.MakeDir {
		if err := os.MkdirAll(p.cfg.Dir, 0o700); err != nil {
			return fail(err)
		}
	}
	dir, err := os.Open(p.cfg.Dir)
	if errors.Is(err, fs.ErrNotExist) {
		if p.cfg.Known("") != nil { // the pool existed before, so creating an empty directory would not help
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
	id, err := p.readOrCreateID(dir)
	if err == nil {
		err = p.cfg.Known(id)
	}
	if err == nil {
		err = p.probeDiskFeatures(id)
	}
	if err != nil {
		dir.Close()
		return fail(err)
	}
	return dirLock{dir}, nil
}

func (p *Pool) readOrCreateID(dir *os.File) (string, error) {
	path := p.path("pool.json")
	b, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		if err := p.cfg.Known(""); err != nil {
			return "", err
		}
		if err := unix.Flock(int(dir.Fd()), unix.LOCK_EX); err != nil {
			return "", fmt.Errorf("lock %s: %w", p.cfg.Dir, err)
		}
		defer func() { _ = unix.Flock(int(dir.Fd()), unix.LOCK_SH) }()  // downgrading the lock cannot fail
		if b, err = os.ReadFile(path); errors.Is(err, fs.ErrNotExist) { // another caller may have created the file in the meantime
			b, _ = json.Marshal(poolIdentity{Format: formatVersion, ID: rand.Text()})
			err = atomicfile.Write(path, strings.NewReader(string(b)+"\n"), 0o600)
		}
	}
	if err != nil {
		return "", err
	}
	var i poolIdentity
	if err := json.Unmarshal(b, &i); err != nil || i.ID == "" {
		return "", fmt.Errorf("%s is damaged: %w", path, errors.Join(err, errors.New("it has no id")))
	}
	if i.Format > formatVersion {
		return "", fmt.Errorf("%s was created by a newer noded (format %d)", p.cfg.Dir, i.Format)
	}
	return i.ID, nil
}

// probeDiskFeatures tests whether the disk supports the features that volumes need. A successful result is cached per pool ID.
func (p *Pool) probeDiskFeatures(id string) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.lastProbedPoolID == id && p.probeErr == nil {
		return nil
	}
	p.probeErr, p.reflinkErr = p.testFeatures()
	p.lastProbedPoolID = id
	return p.probeErr
}

// checkReflink returns an error if the pool's file system does not support reflinks.
func (p *Pool) checkReflink() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.reflinkErr
}

func (p *Pool) testFeatures() (probeErr, reflinkErr error) {
	if err := loop.Available(); err != nil {
		return err, nil
	}
	for _, d := range []string{"volumes", "snapshots", trashDir} {
		if err := os.Mkdir(p.path(d), 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
			return err, nil
		}
	}
	var st unix.Statfs_t
	if err := unix.Statfs(p.cfg.Dir, &st); err != nil {
		return fmt.Errorf("statfs %s: %w", p.cfg.Dir, err), nil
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
	if err := reserveBlocks(f[0], 0, 1<<20); err != nil {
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

// lockNameAndDir locks a volume or snapshot name and the pool's directory.
func (p *Pool) lockNameAndDir(ctx context.Context, action, kind, name string) (done func(), err error) {
	free, err := p.locks.Take(ctx, action, kind, name)
	if err != nil {
		return nil, err
	}
	lock, err := p.lockDir()
	if err != nil {
		free()
		return nil, err
	}
	return func() { lock.unlock(); free() }, nil
}

// acquireMkfsSlot limits the number of concurrent mkfs processes, because running many at once is slower than queueing
// them.
func (p *Pool) acquireMkfsSlot(ctx context.Context) (end func(), err error) {
	select {
	case p.mkfsSlots <- struct{}{}:
		return func() { <-p.mkfsSlots }, nil
	case <-ctx.Done():
		return nil, disks.Errorf(disks.Aborted, "pool %s: %d volumes are already being created: %w", p.cfg.Name, cap(p.mkfsSlots), context.Cause(ctx))
	}
}
