package podfiles

import (
	"os"
	"path/filepath"
	"runtime"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/tripod-cluster/tripod/internal/testsupport/prerequisite"
)

// NFS servers squash root by default, so chown fails. A subPath must still be created with the volume's mode.
func TestOpenBeneath_RootSquash(t *testing.T) {
	prerequisite.Root(t)
	volume := t.TempDir()
	for dir, mode := range map[string]os.FileMode{filepath.Dir(volume): 0o755, volume: 0o777} {
		if err := os.Chmod(dir, mode); err != nil {
			t.Fatal(err)
		}
	}
	group, made := int64(4242), make(chan error, 1)
	go func() {
		runtime.LockOSThread() // the thread and its fsuid are discarded with this goroutine
		err := unix.Setfsuid(65534)
		if err == nil {
			var fd int
			if fd, err = OpenBeneath(volume, "a/b", &group); err == nil {
				err = unix.Close(fd)
			}
		}
		made <- err
	}()
	if err := <-made; err != nil {
		t.Error(err)
	}
	if fi, err := os.Stat(volume + "/a/b"); err != nil || fi.Mode().Perm() != 0o777 {
		t.Errorf("got %v, %v, want mode 0777", fi, err)
	}
}
