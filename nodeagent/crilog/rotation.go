package crilog

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// writerCloseTimeout is how long to wait for the writer to close a rotated file before treating the file as
	// complete.
	writerCloseTimeout = 10 * time.Second
	writerPollInterval = 5 * time.Millisecond
)

// openNextLogFile opens the file that follows f in the log at path, or returns nil if f is the newest. Rotated files are named
// path.SUFFIX, with suffixes that sort by time. lost is true if f was deleted, in which case later files may be gone
// too.
func openNextLogFile(path string, f *os.File) (n *os.File, lost bool, err error) {
	cur, err := f.Stat()
	if err != nil {
		return nil, false, fmt.Errorf("container log: %w", err)
	}
	for {
		now, err := os.Stat(path)
		if err != nil || os.SameFile(cur, now) {
			return nil, false, nil // not rotated, not reopened yet, or deleted with the pod: keep reading f
		}
		// path is already known to be a different file, so f is either in this listing or deleted.
		after, lost, err := listNewerRotatedFiles(path, cur)
		if err != nil {
			return nil, false, err
		}
		name := path
		if len(after) > 0 {
			name = after[0]
		}
		n, err := os.Open(name)
		if errors.Is(err, os.ErrNotExist) {
			continue // the file was just rotated or pruned
		}
		if err != nil {
			return nil, false, fmt.Errorf("container log: %w", err)
		}
		if name == path { // it may have been rotated since
			again, _, err := listNewerRotatedFiles(path, cur)
			if err != nil || len(again) > 0 {
				n.Close()
				if err != nil {
					return nil, false, err
				}
				continue
			}
		}
		return n, lost, nil
	}
}

// listNewerRotatedFiles lists the rotated files that are newer than cur, oldest first. If cur was deleted, it lists all of them.
func listNewerRotatedFiles(path string, cur os.FileInfo) (names []string, lost bool, err error) {
	names, err = filepath.Glob(path + ".*")
	if err != nil {
		return nil, false, fmt.Errorf("rotated container logs: %w", err)
	}
	slices.Sort(names)
	for i, name := range names {
		if fi, err := os.Stat(name); err == nil && os.SameFile(cur, fi) {
			return names[i+1:], false, nil
		}
	}
	return names, true, nil
}

// waitForWriterClose waits until no process has f open for writing. The runtime keeps writing briefly after a rotation
// or a container exit.
func waitForWriterClose(ctx context.Context, f *os.File) {
	limit := time.Now().Add(writerCloseTimeout)
	for time.Now().Before(limit) {
		// The kernel grants a read lease only if the file has no writers. Some file systems do not support leases.
		_, err := unix.FcntlInt(f.Fd(), unix.F_SETLEASE, unix.F_RDLCK)
		if err == nil {
			_, _ = unix.FcntlInt(f.Fd(), unix.F_SETLEASE, unix.F_UNLCK)
			return
		}
		pause := writerPollInterval
		if !errors.Is(err, unix.EAGAIN) {
			pause, limit = pollEvery, time.Time{}
		}
		select {
		case <-ctx.Done():
			return
		case <-time.After(pause):
		}
	}
}
