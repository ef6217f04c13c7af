package daemon

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"

	"k8s.io/client-go/kubernetes/fake"

	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
	"github.com/tripod-cluster/tripod/nodeagent/config"
)

// A former kubelet may have left its directory as a dangling symlink. noded must keep running, and serve CSI volumes as
// soon as the directory becomes usable.
func TestCSIDrivers_DanglingKubeletDir(t *testing.T) {
	top := t.TempDir()
	root := filepath.Join(top, "kubelet")
	if err := os.Symlink(filepath.Join(top, "gone", "kubelet"), root); err != nil {
		t.Fatal(err)
	}
	c, err := newCSIDrivers(root, "n", fake.NewClientset(), time.Now, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatalf("newCSIDrivers: got %v, want success", err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	socket := filepath.Join(root, "plugins", "d", "csi.sock")
	drivers, disks := make(chan struct{}), make(chan error, 1)
	go func() { c.run(ctx); close(drivers) }()
	s := openStorage(config.Config{StateDir: top}, "n", slog.New(slog.DiscardHandler))
	go func() { disks <- s.run(ctx, socket) }()
	select {
	case err := <-disks:
		t.Fatalf("storage.run returned %v, want it to keep retrying", err)
	case <-drivers:
		t.Fatal("csiDrivers.run returned, want it to keep retrying")
	case <-time.After(200 * time.Millisecond):
	}
	if err := os.MkdirAll(filepath.Join(top, "gone", "kubelet"), 0o755); err != nil {
		t.Fatal(err)
	}
	poll.UntilNoError(t, 10*time.Second, "the socket is served", func() error {
		conn, err := net.Dial("unix", socket)
		if err != nil {
			return err
		}
		_ = conn.Close()
		_, err = os.Stat(filepath.Join(root, "pods"))
		return err
	})
	cancel()
	<-drivers
	if err := <-disks; err != nil && !errors.Is(err, context.Canceled) {
		t.Error(err)
	}
}
