package podfiles

import (
	"errors"
	"os"
	"testing"

	"golang.org/x/sys/unix"
)

// A container can replace a directory that noded has just created with a symlink.
func TestInheritVolumeMode_DoesNotFollowSymlink(t *testing.T) {
	volume, host := t.TempDir(), t.TempDir()+"/secret"
	if err := os.Chmod(volume, 0o777); err != nil {
		t.Fatal(err)
	}
	if err := os.Mkdir(host, 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.Symlink(host, volume+"/made"); err != nil {
		t.Fatal(err)
	}
	root, err := unix.Open(volume, unix.O_PATH|unix.O_CLOEXEC, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer unix.Close(root)
	if err := inheritVolumeMode(root, root, "made", nil); !errors.Is(err, unix.ENOTDIR) {
		t.Errorf("a link in place of the directory: got %v, want %v", err, unix.ENOTDIR)
	}
	if fi, err := os.Stat(host); err != nil || fi.Mode().Perm() != 0o700 {
		t.Errorf("symlink target: got mode %v, %v, want 0700", fi.Mode(), err)
	}
}
