package images

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/tripod-cluster/tripod/api/disks"
)

// A write to a block that two files share needs a free block at that moment, and no file system can reserve one for it.
// A reflink is therefore used only to capture the content of a copy. The copy is then rewritten, after which both files
// can be overwritten in place again. Only files that no pod uses are rewritten: a new volume before it is added to the
// pool, and a snapshot in the background.

// extent is a range of a file whose blocks are shared.
type extent struct {
	offset, length int64
	unwritten      bool // allocated, and reads as zeros
}

// sharedExtents lists the shared ranges of a file.
func sharedExtents(f *os.File) (all []extent, err error) {
	// The buffer is a struct fiemap followed by 512 struct fiemap_extent. See include/uapi/linux/fiemap.h.
	const (
		request                             = 0xc020660b
		headSize, entrySize                 = 32, 56
		maxExtents                          = 512
		flagLast, flagUnwritten, flagShared = 0x1, 0x800, 0x2000
	)
	ne := binary.NativeEndian
	for start := uint64(0); ; {
		b := make([]byte, headSize+maxExtents*entrySize)
		ne.PutUint64(b, start)
		ne.PutUint64(b[8:], ^uint64(0)-start)
		ne.PutUint32(b[24:], maxExtents)
		if _, _, errno := unix.Syscall(unix.SYS_IOCTL, f.Fd(), request, uintptr(unsafe.Pointer(&b[0]))); errno != 0 {
			return nil, fmt.Errorf("list the shared blocks of %s: %w", f.Name(), errno)
		}
		n := int(ne.Uint32(b[20:]))
		if n == 0 {
			return all, nil
		}
		for e := b[headSize:][:n*entrySize]; len(e) > 0; e = e[entrySize:] {
			offset, length, flags := ne.Uint64(e), ne.Uint64(e[16:]), ne.Uint32(e[40:])
			start = offset + length
			if flags&flagShared != 0 {
				all = append(all, extent{int64(offset), int64(length), flags&flagUnwritten != 0})
			}
			if flags&flagLast != 0 {
				return all, nil
			}
		}
	}
}

// sharedBytes counts the bytes that a file has in common with others.
func sharedBytes(path string) (sum int64, err error) {
	f, err := os.Open(path)
	if err != nil {
		return 0, err
	}
	defer func() { _ = f.Close() }()
	all, err := sharedExtents(f)
	for _, e := range all {
		sum += e.length
	}
	return sum, err
}

// unshareBlocks replaces the shared blocks of a file with private ones. Nothing else may write to the file. Its content never
// changes, even after a crash.
func unshareBlocks(ctx context.Context, f *os.File) error {
	const step = 8 << 20
	fd := int(f.Fd())
	if err := f.Sync(); err != nil { // data in the page cache would look unwritten
		return err
	}
	all, err := sharedExtents(f)
	if err != nil || len(all) == 0 {
		return err
	}
	buf := make([]byte, step)
	var dirty int64
	flush := func() error {
		dirty = 0
		if err := unix.Fdatasync(fd); err != nil {
			return fmt.Errorf("flush %s: %w", f.Name(), err)
		}
		_ = unix.Fadvise(fd, 0, 0, unix.FADV_DONTNEED) // best effort, to keep the data out of the host's page cache
		return nil
	}
	for _, e := range all {
		if e.unwritten {
			err := unix.Fallocate(fd, unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, e.offset, e.length)
			if err == nil {
				err = reserveBlocks(f, e.offset, e.offset+e.length)
			}
			if err != nil {
				return fmt.Errorf("reserve blocks for %s: %w", f.Name(), err)
			}
			continue
		}
		for at, end := e.offset, e.offset+e.length; at < end; at += step {
			if ctx.Err() != nil {
				return context.Cause(ctx)
			}
			chunk := buf[:min(step, end-at)]
			if _, err := f.ReadAt(chunk, at); err != nil {
				return err
			}
			if _, err := f.WriteAt(chunk, at); err != nil {
				return err
			}
			if dirty += int64(len(chunk)); dirty >= 8*step {
				if err := flush(); err != nil {
					return err
				}
			}
		}
	}
	return flush()
}

// unshareJobKind is the kind of the jobs that rewrite snapshots.
const unshareJobKind = "unshare"

// snapshotUnsharer runs the jobs that rewrite a pool's snapshots, one at a time.
type snapshotUnsharer struct {
	semaphore        chan struct{}
	pendingSnapshots sync.Map // names of the snapshots that have a job
}

// unshareSnapshot starts rewriting a snapshot if necessary, and waits a few seconds for that to finish. The snapshot is
// usable in the meantime. Keep retries after a failure or a restart.
func (p *Pool) unshareSnapshot(ctx context.Context, name string) {
	if m, _, err := p.readMetadataAndSize("snapshots", name); err != nil || m.Sparse || m.Unshared || p.checkReflink() != nil {
		return
	}
	if _, running := p.snapshotUnsharer.pendingSnapshots.LoadOrStore(name, true); running {
		return
	}
	// Run's error only means that the job is still running. The job logs its own errors.
	_ = p.jobs.Run(ctx, "copied", unshareJobKind, name, func(ctx context.Context) error {
		defer p.snapshotUnsharer.pendingSnapshots.Delete(name)
		select {
		case p.snapshotUnsharer.semaphore <- struct{}{}:
			defer func() { <-p.snapshotUnsharer.semaphore }()
		case <-ctx.Done():
			return nil
		}
		if err := p.rewriteSnapshot(ctx, name); err != nil && ctx.Err() == nil && !errors.Is(err, os.ErrNotExist) {
			p.cfg.Log.Warn("a snapshot still shares blocks with a volume; will retry", "pool", p.cfg.Name, "snapshot", name, "err", err)
		}
		return nil
	})
}

// rewriteSnapshot unshares a snapshot's blocks, only once. Later sharing comes from the host's own snapshots or from
// deduplication, and undoing that repeatedly would fill the disk.
func (p *Pool) rewriteSnapshot(ctx context.Context, name string) error {
	dir := p.path("snapshots", name)
	m, err := readMeta(dir)
	if err != nil {
		return err
	}
	if err := p.unshareBlocksIfSpaceAllows(ctx, filepath.Join(dir, "disk")); err != nil {
		return err
	}
	m.Unshared = true
	return writeMeta(dir, m)
}

func (p *Pool) unshareBlocksIfSpaceAllows(ctx context.Context, path string) error {
	need, err := sharedBytes(path)
	if err != nil || need == 0 {
		return err
	}
	s, err := p.computeSpace()
	if err != nil {
		return err
	}
	// The space was counted for the snapshot, but others may have taken it since. The copy must not cause evictions.
	missingIn := func(s poolSpace) int64 { return need - (s.diskAvailable - s.bytesReservedForHost) }
	fits, err := p.makeRoom(s, func(s poolSpace) bool { return missingIn(s) <= 0 })
	if err != nil {
		return err
	}
	if !fits {
		return fmt.Errorf("its disk needs %s more free space", disks.Bytes(missingIn(s.afterFreeing(s.trashBytes))))
	}
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	return errors.Join(unshareBlocks(ctx, f), f.Close())
}

// unshareSnapshots is unshareSnapshot for all snapshots of the pool.
func (p *Pool) unshareSnapshots(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second) // ends the wait, not the jobs
	defer cancel()
	entries, _ := os.ReadDir(p.path("snapshots")) // Snapshots reports the error
	for _, e := range entries {
		p.unshareSnapshot(ctx, e.Name())
	}
}
