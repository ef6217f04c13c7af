package blockdevice

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/tripod-cluster/tripod/nodeagent/mounts"
)

// The volume appears only after its ownership is set, and an interrupted attempt is resumed.
func TestMountWithOwnership_ResumesAfterFailure(t *testing.T) {
	dev, _ := newLoopDevice(t)
	top := t.TempDir()
	t.Cleanup(func() { _ = mounts.Remove(top) })
	dir := filepath.Join(top, "volumes", "v")
	stopped := errors.New("stopped")
	err := MountWithOwnership(t.Context(), Spec{Device: dev}, dir, func(path string) error {
		return errors.Join(stopped, os.WriteFile(path+"/f", nil, 0o600))
	})
	if isMounted, merr := mounts.Is(dir); !errors.Is(err, stopped) || isMounted || merr != nil {
		t.Fatalf("got mounted %v and errors %v, %v, want no mount and the injected error", isMounted, err, merr)
	}
	if err := MountWithOwnership(t.Context(), Spec{Device: dev}, dir, func(path string) error { return os.Chmod(path+"/f", 0o640) }); err != nil {
		t.Fatal(err)
	}
	if fi, err := os.Stat(dir + "/f"); err != nil || fi.Mode() != 0o640 {
		t.Errorf("got %v, %v, want mode 0640", fi, err)
	}
	if all, err := mounts.Below(top); len(all) != 1 || err != nil {
		t.Errorf("got mounts %q, %v, want one", all, err)
	}
}

func TestMount_ReaderSharesWritableMount(t *testing.T) {
	dev, _ := newLoopDevice(t)
	if _, err := mountInTempDir(t, Spec{Device: dev}); err != nil {
		t.Fatal(err)
	}
	if _, err := mountInTempDir(t, Spec{Device: dev, ReadOnly: true}); err != nil {
		t.Errorf("read-only mount of a writable file system: got %v, want nil", err)
	}
}

func TestMount_RejectsWriterOnReadOnlyMount(t *testing.T) {
	dev, _ := newLoopDevice(t)
	dir, err := mountInTempDir(t, Spec{Device: dev})
	if err == nil {
		err = unix.Unmount(dir, 0)
	}
	if err != nil {
		t.Fatal(err)
	}
	if _, err := mountInTempDir(t, Spec{Device: dev, ReadOnly: true}); err != nil {
		t.Fatal(err)
	}
	if _, err := mountInTempDir(t, Spec{Device: dev}); err == nil || !strings.Contains(err.Error(), "mounted read-only on this host") {
		t.Errorf("writable mount of a read-only file system: got %v, want a read-only error", err)
	}
}
