package raftfsm

import (
	"github.com/hashicorp/raft-wal/types"
	"golang.org/x/sys/unix"
)

// A file system that has reserved room for a file still has to note each block when it is first written, and a sync then
// waits for its journal as well as for the data. Small appends therefore write zeros ahead of themselves, which is what the
// room reads as anyway: on ext4 the syncs that follow take half the time. Large ones would only write everything twice.
const (
	smallAppend = 16 << 10
	zerosAhead  = 256 << 10
)

var zeros [zerosAhead]byte

// Create makes a file; one with a size is a segment of the log.
func (f osFiles) Create(dir, name string, size uint64) (types.WritableFile, error) {
	file, err := f.FS.Create(dir, name, size)
	if d, ok := file.(descriptor); err == nil && ok && size > 0 {
		return &segmentFile{descriptor: d, size: int64(size)}, nil
	}
	return file, err
}

type descriptor interface {
	types.WritableFile
	Fd() uintptr
}

// segmentFile is a new segment. One goroutine at a time writes and syncs it.
type segmentFile struct {
	descriptor
	size    int64
	written int64 // nothing beyond has been written, zeros included
	synced  bool
}

func (f *segmentFile) WriteAt(p []byte, at int64) (int, error) {
	end := at + int64(len(p))
	fresh := end > f.written
	f.written = max(f.written, end)
	n, err := f.descriptor.WriteAt(p, at)
	if err == nil && fresh && len(p) <= smallAppend && end < f.size {
		ahead, _ := f.descriptor.WriteAt(zeros[:min(zerosAhead, f.size-end)], end) // without them it is only slower
		f.written += int64(ahead)
	}
	return n, err
}

// Sync leaves out the file's times, but for the first, which makes its name durable too.
func (f *segmentFile) Sync() error {
	if !f.synced {
		err := f.descriptor.Sync()
		f.synced = err == nil
		return err
	}
	for {
		if err := unix.Fdatasync(int(f.Fd())); err != unix.EINTR {
			return err
		}
	}
}
