package csi

import (
	"log/slog"
	"os"
	"testing"

	"golang.org/x/sys/unix"
)

// A former kubelet's directory may be on a disk that is now read-only. Pods without CSI volumes must still terminate.
func TestRelease_ReadOnlyKubeletDirectory(t *testing.T) {
	root := t.TempDir()
	if err := unix.Mount("tmpfs", root, "tmpfs", 0, ""); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = unix.Unmount(root, unix.MNT_DETACH) })
	if err := os.Mkdir(root+"/pods", 0o750); err != nil {
		t.Fatal(err)
	}
	if err := unix.Mount("", root, "", unix.MS_REMOUNT|unix.MS_RDONLY, ""); err != nil {
		t.Fatal(err)
	}
	if err := New(Config{Root: root, Log: slog.New(slog.DiscardHandler)}).Release(t.Context(), "a"); err != nil {
		t.Error(err)
	}
}
