package usage

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tripod-cluster/tripod/internal/testsupport/prerequisite"
	"github.com/tripod-cluster/tripod/nodeagent/mounts/mountstest"
)

func TestMain(m *testing.M) { mountstest.Main(m) }

func must(t *testing.T, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

func mountTmpfs(t *testing.T, dir, options string) {
	t.Helper()
	must(t, os.MkdirAll(dir, 0o755), unix.Mount("tmpfs", dir, "tmpfs", 0, options))
	t.Cleanup(func() { _ = unix.Unmount(dir, unix.MNT_DETACH) })
}

func TestCount_DoesNotOvercountLinksHolesOrMounts(t *testing.T) {
	dir := t.TempDir()
	mountTmpfs(t, dir, "") // tmpfs allocates in pages, so the usage is predictable
	mib := make([]byte, 1<<20)
	must(t, os.MkdirAll(dir+"/a/b", 0o755), os.WriteFile(dir+"/a/b/file", mib, 0o600), os.Link(dir+"/a/b/file", dir+"/a/again"), os.Link(dir+"/a/b/file", dir+"/third"),
		os.Symlink("/", dir+"/link"), os.WriteFile(dir+"/holes", nil, 0o600), os.Truncate(dir+"/holes", 1<<40))
	mountTmpfs(t, dir+"/other", "")
	must(t, os.WriteFile(dir+"/other/file", mib, 0o600))
	got, err := Count(t.Context(), dir, 0)
	// The six inodes are dir, a, b, the file, the symlink and the sparse file. The mount on "other" is excluded.
	if want := (Tree{1 << 20, 6}); err != nil || got != want {
		t.Errorf("got %+v, %v, want %+v", got, err, want)
	}
	if got, err := Count(t.Context(), dir, 1000); err != nil || got.Bytes <= 1000 {
		t.Errorf("with a limit of 1000 bytes: got %+v, %v, want more than the limit", got, err)
	}
	if _, err := Count(t.Context(), dir+"/none", 0); !errors.Is(err, os.ErrNotExist) {
		t.Error(err)
	}
}

// A walk of a large tree pauses between batches and then checks for cancellation.
func TestCount_StopsWhenCancelled(t *testing.T) {
	dir := t.TempDir()
	mountTmpfs(t, dir, "")
	for i := range filesPerBatch + 10 {
		must(t, os.Mkdir(filepath.Join(dir, string(rune('a'+i%26))+time.Duration(i).String()), 0o700))
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := Count(ctx, dir, 0); !errors.Is(err, context.Canceled) {
		t.Error(err)
	}
	if got, err := Count(t.Context(), dir, 0); err != nil || got.Inodes != filesPerBatch+11 {
		t.Errorf("got %+v, %v, want %d inodes", got, err, filesPerBatch+11)
	}
}

func TestSpace_LocalFileSystem(t *testing.T) {
	dir := t.TempDir()
	mountTmpfs(t, dir+"/v", "size=8m,nr_inodes=100")
	mountTmpfs(t, dir+"/v/inner", "size=1m")
	must(t, os.WriteFile(dir+"/v/f", make([]byte, 1<<20), 0o600))
	s, err := Space(t.Context(), dir+"/v")
	if err != nil || s.Capacity != 8<<20 || s.Used != 1<<20 || s.Available != 7<<20 || s.Inodes != 100 || s.InodesFree+s.InodesUsed != 100 {
		t.Errorf("got %+v, %v, want 1 of 8 MiB used and 100 inodes", s, err)
	}
}

// Space must not hang on an unresponsive file system, simulated here by a FUSE mount without a server.
func TestSpace_TimesOutOnHungFileSystem(t *testing.T) {
	prerequisite.Device(t, "/dev/fuse")
	fuse, err := os.OpenFile("/dev/fuse", os.O_RDWR, 0)
	must(t, err)
	defer fuse.Close() // unblocks pending requests
	dir := t.TempDir()
	must(t, unix.Mount("silent", dir, "fuse", 0, fmt.Sprintf("fd=%d,rootmode=40000,user_id=0,group_id=0", fuse.Fd())))
	t.Cleanup(func() { _ = unix.Unmount(dir, unix.MNT_DETACH) })
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
	defer cancel()
	if s, err := Space(ctx, dir); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("got %+v, %v, want DeadlineExceeded", s, err)
	}
}
