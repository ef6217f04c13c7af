package driver

import (
	"context"
	"log/slog"
	"path/filepath"
	"testing"

	"github.com/kubernetes-csi/csi-test/v5/pkg/sanity"

	"github.com/tripod-cluster/tripod/api/disks"
	"github.com/tripod-cluster/tripod/features/disks/disktest"
	"github.com/tripod-cluster/tripod/features/disks/images"
	"github.com/tripod-cluster/tripod/nodeagent/mounts/mountstest"
)

func TestMain(m *testing.M) { mountstest.Main(m) }

const mib = 1 << 20

// startDriverServer runs a driver with a single pool in dir and returns it with its socket path.
func startDriverServer(t *testing.T, dir string) (*Driver, string) {
	t.Helper()
	log := slog.New(slog.DiscardHandler)
	pool := images.New(images.Config{Name: disks.DefaultPool, Dir: dir, Known: func(string) error { return nil }, Spare: func(int64) int64 { return 0 }, Log: log})
	d := New(Config{Node: "n1", Version: "test", Pools: map[string]disks.Backend{disks.DefaultPool: pool}, Log: log})
	socket := filepath.Join(t.TempDir(), "csi.sock")
	l, err := Listen(socket)
	if err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(context.Background())
	ended := make(chan error)
	go func() { ended <- d.Run(ctx, l) }()
	t.Cleanup(func() {
		stop()
		if err := <-ended; err != nil {
			t.Error(err)
		}
	})
	return d, socket
}

// TestSanity runs the upstream csi-sanity suite, which skips capabilities that the driver does not advertise.
func TestSanity(t *testing.T) {
	_, socket := startDriverServer(t, disktest.Disk(t, "xfs", 4096*mib)) // xfs supports snapshots of volumes in use
	c := sanity.NewTestConfig()
	c.Address = "unix://" + socket
	c.TargetPath, c.StagingPath = filepath.Join(t.TempDir(), "target"), filepath.Join(t.TempDir(), "staging")
	c.TestVolumeSize, c.TestVolumeExpandSize = 300*mib, 364*mib
	sanity.Test(t, c)
}
