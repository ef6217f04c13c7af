package evictor

import (
	"testing"

	v1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/nodeagent/node"
)

// diskWithLogs is short of space while it has more than 2 logs.
type diskWithLogs struct {
	Node
	logs int
}

func (d *diskWithLogs) Shortages(v1.NodeConditionType) ([]node.Shortage, uint64) {
	if d.logs <= 2 {
		return nil, 1
	}
	return []node.Shortage{{Reading: node.Reading{Dir: "/var"}, Due: true}}, 0
}

// The Manager has no pods and no images, so it panics if it turns to those.
func TestRelieve_ReleasesOnlyTheEndedLogsThatItNeeds(t *testing.T) {
	disk := &diskWithLogs{logs: 5}
	m := New(Config{Node: disk, ReleaseEndedLogs: func(string) int64 {
		disk.logs--
		return 1
	}})
	if _, evicted := m.Relieve(t.Context(), v1.NodeDiskPressure); evicted || disk.logs != 2 {
		t.Errorf("got evicted %v and %d logs, want no eviction and 2 logs", evicted, disk.logs)
	}
}
