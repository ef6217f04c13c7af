package node

import (
	"testing"

	"golang.org/x/sys/unix"
	v1 "k8s.io/api/core/v1"
	"k8s.io/client-go/kubernetes/fake"
	"pgregory.net/rapid"

	"github.com/tripod-cluster/tripod/internal/testsupport/property"
)

const logBlockBytes = 4096

// diskWithLogs counts in blocks.
type diskWithLogs struct{ free, logs uint64 }

func (d *diskWithLogs) BytesOn(string) uint64 { return d.logs * logBlockBytes }

func (d *diskWithLogs) Release(string) uint64 {
	released := min(d.logs, 1)
	d.free, d.logs = d.free+released, d.logs-released
	return released * logBlockBytes
}

// The disk has 100 blocks, so its threshold is 15, and half of that is 8 whole blocks.
func TestProperty_EndedLogsCauseNoPressureAndFillNoDisk(t *testing.T) {
	m := manager(t, fake.NewClientset(), &runtimeFake{}, nil)
	m.imageDirs = []string{"/images"}
	property.Check(t, 300, func(rt *rapid.T) {
		free, logs := rapid.Uint64Range(0, 30).Draw(rt, "free blocks"), rapid.Uint64Range(0, 30).Draw(rt, "blocks of logs")
		disk := &diskWithLogs{free: free, logs: logs}
		m.cfg.Eviction.EndedLogs = disk
		m.statfs = func(_ string, st *unix.Statfs_t) error {
			*st = unix.Statfs_t{Bsize: logBlockBytes, Blocks: 100, Bavail: disk.free}
			return nil
		}
		if got := describeShortages(m, v1.NodeDiskPressure); got != "" && free+logs > 15 || got == "" && free+logs < 15 {
			rt.Fatalf("got the shortage %q, although %d blocks would be free without the logs", got, free+logs)
		}
		if want := max(free, min(free+logs, 8)); disk.free != want {
			rt.Fatalf("got %d free blocks, want %d", disk.free, want)
		}
	})
}
