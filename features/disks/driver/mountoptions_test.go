package driver

import (
	"testing"

	"golang.org/x/sys/unix"
)

func TestMountOptions_FstabOptionsDoNotReachTheKernel(t *testing.T) {
	flags, data, err := parseMountOptions([]string{"nofail,noauto", "_netdev", "x-systemd.automount", "X-note", "comment=a", "users", "exec", "commit=5"}, "")
	if want := uintptr(unix.MS_NOSUID | unix.MS_NODEV); flags != want || data != "commit=5" || err != nil {
		t.Errorf("got flags %#x, data %q, %v, want %#x and commit=5", flags, data, err, want)
	}
	if _, _, err := parseMountOptions([]string{"X-mount.subdir=a"}, ""); err == nil {
		t.Error("got no error for X-mount.subdir, which the driver does not implement")
	}
}
