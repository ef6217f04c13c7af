package raftfsm

import (
	"errors"
	"os"
	"testing"

	"golang.org/x/sys/unix"
)

// A test cannot see that data is on the disk, but it can see the kernel refuse to sync a pipe.
func TestSegmentFile_EverySyncReachesTheKernel(t *testing.T) {
	t.Parallel()
	created, err := newOSFiles().Create(t.TempDir(), "segment", zeroFillBytes)
	if err != nil {
		t.Fatal(err)
	}
	segment := created.(*segmentFile)
	file := segment.writableFileWithFd
	r, pipe, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _, _, _ = file.Close(), r.Close(), pipe.Close() })

	for _, which := range []string{"first", "second", "third"} {
		segment.writableFileWithFd = pipe
		if err := segment.Sync(); !errors.Is(err, unix.EINVAL) {
			t.Errorf("%s sync, of a pipe: got %v, want %v", which, err, unix.EINVAL)
		}
		segment.writableFileWithFd = file
		if err := segment.Sync(); err != nil {
			t.Errorf("%s sync, of the file: got %v, want no error", which, err)
		}
	}
}
