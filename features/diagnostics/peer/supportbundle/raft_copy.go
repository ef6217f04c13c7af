package supportbundle

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/tripod-cluster/tripod/raftfsm"
)

// copyPrefix is followed by a process ID. A copy is in memory, because it holds Secrets and the disk may be full.
const copyPrefix = "/dev/shm/controld-raft-"

// ReadRaftCopy reads the Raft directory of a peer that is stopped or has no quorum. It works on a copy, because
// raftfsm.ReadOffline locks the directory and repairs it, as root.
func ReadRaftCopy(directory string) (*raftfsm.Offline, error) {
	removeAbandonedCopies()
	available, err := availableMemory()
	if err != nil {
		return nil, fmt.Errorf("read the available memory: %w", err)
	}
	copied, err := os.MkdirTemp(filepath.Dir(copyPrefix), fmt.Sprintf("%s%d-", filepath.Base(copyPrefix), os.Getpid()))
	if err != nil {
		return nil, fmt.Errorf("copy %s: %w", directory, err)
	}
	defer os.RemoveAll(copied)
	if err := copyRaftFiles(directory, copied, available/3); err != nil { // The loaded store needs memory too.
		return nil, fmt.Errorf("copy %s: %w", directory, err)
	}
	return raftfsm.ReadOffline(copied, nil)
}

// removeAbandonedCopies removes the copies of processes that were killed.
func removeAbandonedCopies() {
	paths, _ := filepath.Glob(copyPrefix + "*") // The pattern is valid.
	for _, path := range paths {
		pid, _, _ := strings.Cut(strings.TrimPrefix(path, copyPrefix), "-")
		if _, err := os.Stat("/proc/" + pid); errors.Is(err, fs.ErrNotExist) {
			_ = os.RemoveAll(path) // A copy that remains only uses memory.
		}
	}
}

func availableMemory() (int64, error) {
	info, err := os.ReadFile("/proc/meminfo")
	if err != nil {
		return 0, err
	}
	_, value, _ := strings.Cut(string(info), "MemAvailable:")
	var kibibytes int64
	_, err = fmt.Sscan(value, &kibibytes)
	return kibibytes << 10, err
}

// copyRaftFiles copies at most limit bytes. The unprivileged controld owns the source, so only regular files inside it
// are read.
func copyRaftFiles(from, to string, limit int64) error {
	root, err := os.OpenRoot(from)
	if err != nil {
		return err
	}
	defer root.Close()
	return fs.WalkDir(root.FS(), ".", func(path string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case entry.IsDir() && strings.HasPrefix(path, "replaced-"): // A restore has moved this earlier state aside.
			return fs.SkipDir
		case entry.IsDir():
			return os.MkdirAll(filepath.Join(to, path), 0o700)
		}
		copied, err := copyRegularFile(root, path, filepath.Join(to, path), limit)
		limit -= copied
		if errors.Is(err, fs.ErrNotExist) { // A running controld has renamed a temporary file.
			return nil
		}
		return err
	})
}

func copyRegularFile(root *os.Root, from, to string, limit int64) (int64, error) {
	source, err := root.OpenFile(from, os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		return 0, err
	}
	defer source.Close()
	info, err := source.Stat()
	switch {
	case err != nil:
		return 0, err
	case !info.Mode().IsRegular():
		return 0, fmt.Errorf("%s is not a regular file", from)
	case info.Size() > limit:
		return 0, errors.New("it needs more than a third of the available memory: free some memory, or use another peer")
	}
	target, err := os.OpenFile(to, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return 0, err
	}
	copied, err := io.Copy(target, io.LimitReader(source, info.Size()))
	return copied, errors.Join(err, target.Close())
}
