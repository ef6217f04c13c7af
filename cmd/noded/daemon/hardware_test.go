package daemon

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/tripod-cluster/tripod/nodeagent/config"
)

func TestResetDevices_KeepsForeignFiles(t *testing.T) {
	root := t.TempDir()
	if err := resetDevices(root); err != nil {
		t.Errorf("empty directory: got %v, want success", err)
	}
	for name, kind := range map[string]uint32{"device-plugins/kubelet.sock": syscall.S_IFSOCK, "device-plugins/theirs": syscall.S_IFREG, "pod-resources/kubelet.sock": syscall.S_IFSOCK} {
		path := filepath.Join(root, name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o750), syscall.Mknod(path, kind|0o600, 0)); err != nil {
			t.Fatal(err)
		}
	}
	err := resetDevices(root)
	dirs, _ := filepath.Glob(root + "/*")
	files, _ := filepath.Glob(root + "/*/*")
	if left := append(dirs, files...); err != nil || !slices.Equal(left, []string{root + "/device-plugins", root + "/device-plugins/theirs"}) {
		t.Errorf("got %v, %v, want only the plugin's own file and its directory", left, err)
	}
}

func TestCheck_RejectsUnknownReservedCPU(t *testing.T) {
	c := config.Default()
	c.StateDir, c.ReservedSystemCPUs = t.TempDir(), "8000"
	if err := Check(c); err == nil || !strings.Contains(err.Error(), "this host has no CPU 8000") {
		t.Error(err)
	}
}
