package raftfsm

import (
	"github.com/hashicorp/raft-wal/types"
	"golang.org/x/sys/unix"
)

// A file system must update its metadata when a preallocated block is first written, so that a sync waits for the
// journal as well as the data. Small appends therefore write zeros ahead, which does not change what the file reads as.
// On ext4, this halves the time of the following syncs. Large appends skip it, because they would only write everything
// twice.
const (
	smallAppendBytes = 16 << 10
	zeroFillBytes    = 256 << 10
)

var zeros [zeroFillBytes]byte

// Create creates a file. A nonzero size means that the file is a log segment.
func (f osFiles) Create(dir, name string, size uint64) (types.WritableFile, error) {
	file, err := f.FS.Create(dir, name, size)
	if d, ok := file.(writableFileWithFd); err == nil && ok && size > 0 {
		return &segmentFile{writableFileWithFd: d, size: int64(size)}, nil
	}
	return file, err
}

type writableFileWithFd interface {
	types.WritableFile
	Fd() uintptr
}

// segmentFile is a newly created log segment. It is not safe for concurrent writes and syncs.
type segmentFile struct {
	writableFileWithFd
	size          int64
	writtenEnd    int64 // end of the written data, including the zeros
	firstSyncDone bool
}

func (f *segmentFile) WriteAt(p []byte, at int64) (int, error) {
	end := at + int64(len(p))
	fresh := end > f.writtenEnd
	f.writtenEnd = max(f.writtenEnd, end)
	n, err := f.writableFileWithFd.WriteAt(p, at)
	if err == nil && fresh && len(p) <= smallAppendBytes && end < f.size {
		ahead, _ := f.writableFileWithFd.WriteAt(zeros[:min(zeroFillBytes, f.size-end)], end) // A failure only costs speed.
		f.writtenEnd += int64(ahead)
	}
	return n, err
}

// Sync uses fdatasync, except for the first call, which must also make the file name durable.
func (f *segmentFile) Sync() error {
	if !f.firstSyncDone {
		err := f.writableFileWithFd.Sync()
		f.firstSyncDone = err == nil
		return err
	}
	for {
		if err := unix.Fdatasync(int(f.Fd())); err != unix.EINTR {
			return err
		}
	}
}
