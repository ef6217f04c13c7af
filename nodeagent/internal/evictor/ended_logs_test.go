package evictor

import (
	"context"
	"log/slog"
	"os"
	"path/filepath"
	"testing"

	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/tripod-cluster/tripod/nodeagent/cri"
	"github.com/tripod-cluster/tripod/nodeagent/node"
)

// crowdedDisk is short of inodes while it has more than 5 images and logs. It panics if its pod is evicted.
type crowdedDisk struct {
	Pods
	dir          string
	pod          *v1.Pod
	images, logs uint64
}

func (d *crowdedDisk) Shortages(v1.NodeConditionType) ([]node.Shortage, uint64) {
	if d.images+d.logs <= 5 {
		return nil, 1
	}
	return []node.Shortage{{Reading: node.Reading{Dir: d.dir, Resource: node.Inodes}, Due: true}}, 0
}

func (d *crowdedDisk) ImageDirs() []string  { return []string{d.dir} }
func (d *crowdedDisk) Evictable() []*v1.Pod { return []*v1.Pod{d.pod} }
func (*crowdedDisk) WakeAll()               {}

func (*crowdedDisk) ListContainerStats(context.Context, *runtimeapi.ContainerStatsFilter) ([]*runtimeapi.ContainerStats, error) {
	return nil, nil
}

func TestRelieve_ReleasesEndedLogsAfterImagesAndBeforePods(t *testing.T) {
	for logs, want := range map[uint64]uint64{5: 5, 8: 0} {
		disk := &crowdedDisk{dir: t.TempDir(), images: 3, logs: logs, pod: &v1.Pod{ObjectMeta: metav1.ObjectMeta{Namespace: "shop", Name: "web", UID: "u"}}}
		if err := os.MkdirAll(filepath.Join(cri.LogDir(disk.dir, cri.PodRef(disk.pod)), "app"), 0o700); err != nil {
			t.Fatal(err)
		}
		m := New(Config{
			Pods: disk, Node: disk, Runtime: disk, PodLogsDir: disk.dir, Logger: slog.New(slog.DiscardHandler),
			PodDir: func(types.UID) string { return disk.dir },
			RemoveUnusedImages: func(context.Context) bool {
				disk.images = 0
				return true
			},
			ReleaseEndedLogs: func(string) uint64 {
				released := min(disk.logs, 1)
				disk.logs -= released
				return released
			},
		})
		m.SettleTime = 0
		if _, evicted := m.Relieve(t.Context(), v1.NodeDiskPressure); evicted || disk.images != 0 || disk.logs != want {
			t.Errorf("with %d logs: got evicted %v, %d images and %d logs, want only %d logs", logs, evicted, disk.images, disk.logs, want)
		}
	}
}
