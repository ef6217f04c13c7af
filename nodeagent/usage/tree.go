// Package usage measures the disk usage of directories and file systems. It throttles itself, because a directory may
// hold millions of files, and it does not hang on an unresponsive file server.
package usage

import (
	"context"
	"errors"
	"io"
	"os"
	"time"

	"golang.org/x/sys/unix"
)

const (
	filesPerBatch    = 4096 // the number of files that are counted between pauses
	pauseToWorkRatio = 4    // a pause lasts this many times as long as its batch, which limits a walk to 20% of one CPU
	maxDepth         = 5000 // limits open file descriptors, of which each directory level holds one
)

// Tree is the disk usage of a directory, including the directory itself.
type Tree struct {
	Bytes  int64 // allocated bytes, excluding holes
	Inodes int64
}

// Count returns the disk usage of dir, without following symlinks or crossing into other file systems. It stops once
// the total exceeds maxBytes, unless that is 0. The result is approximate if files change during the walk.
func Count(ctx context.Context, dir string, maxBytes int64) (Tree, error) {
	c := diskUsageCounter{ctx: ctx, maxBytes: float64(maxBytes), batchStart: time.Now()}
	var st unix.Stat_t
	if err := unix.Lstat(dir, &st); err != nil {
		return Tree{}, &os.PathError{Op: "lstat", Path: dir, Err: err}
	}
	c.deviceID = st.Dev
	c.add(&st)
	err := c.countDir(unix.AT_FDCWD, dir, 0)
	if errors.Is(err, errLimitExceeded) {
		err = nil
	}
	return Tree{int64(c.bytes), int64(c.inodes + 0.5)}, err
}

var errLimitExceeded = errors.New("size limit exceeded")

type diskUsageCounter struct {
	ctx           context.Context
	deviceID      uint64
	maxBytes      float64
	bytes, inodes float64
	entryCount    int
	batchStart    time.Time // when the current batch began
}

// add counts one directory entry. Each of a file's n hard links counts as 1/n of the file, so visited inodes need not
// be tracked. All links are inside the tree, because hard links cannot cross mounts.
func (c *diskUsageCounter) add(st *unix.Stat_t) {
	links := 1.0
	if st.Mode&unix.S_IFMT != unix.S_IFDIR && st.Nlink > 1 {
		links = float64(st.Nlink)
	}
	c.bytes += float64(st.Blocks*512) / links
	c.inodes += 1 / links
}

func (c *diskUsageCounter) countDir(parent int, name string, depth int) error {
	if depth > maxDepth {
		return nil
	}
	fd, err := unix.Openat(parent, name, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if isFileGone(err) {
		return nil
	}
	if err != nil {
		return &os.PathError{Op: "open", Path: name, Err: err}
	}
	f := os.NewFile(uintptr(fd), name)
	defer f.Close()
	for {
		names, err := f.Readdirnames(256)
		for _, n := range names {
			if err := c.countEntry(fd, n, depth); err != nil {
				return err
			}
		}
		if errors.Is(err, io.EOF) || isFileGone(err) {
			return nil
		}
		if err != nil {
			return err
		}
	}
}

func (c *diskUsageCounter) countEntry(dir int, name string, depth int) error {
	var st unix.Stat_t
	err := unix.Fstatat(dir, name, &st, unix.AT_SYMLINK_NOFOLLOW|unix.AT_NO_AUTOMOUNT)
	if isFileGone(err) {
		return nil
	}
	if err != nil {
		return &os.PathError{Op: "stat", Path: name, Err: err}
	}
	if st.Dev != c.deviceID {
		return nil // a mount point
	}
	c.add(&st)
	if c.maxBytes > 0 && c.bytes > c.maxBytes {
		return errLimitExceeded
	}
	if c.entryCount++; c.entryCount%filesPerBatch == 0 {
		if err := c.throttle(); err != nil {
			return err
		}
	}
	if st.Mode&unix.S_IFMT == unix.S_IFDIR {
		return c.countDir(dir, name, depth+1)
	}
	return nil
}

func (c *diskUsageCounter) throttle() error {
	t := time.NewTimer(pauseToWorkRatio * time.Since(c.batchStart))
	defer t.Stop()
	select {
	case <-c.ctx.Done():
		return c.ctx.Err()
	case <-t.C:
		c.batchStart = time.Now()
		return nil
	}
}

// isFileGone reports whether err means that a file was deleted or replaced after its name was read.
func isFileGone(err error) bool {
	return errors.Is(err, unix.ENOENT) || errors.Is(err, unix.ENOTDIR) || errors.Is(err, unix.ELOOP)
}
