package node

import (
	"context"
	"reflect"
	"slices"
	"testing"
	"time"

	statsapi "k8s.io/kubelet/pkg/apis/stats/v1alpha1"

	"github.com/tripod-cluster/tripod/api/disks"
	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/features/usage"
	"github.com/tripod-cluster/tripod/nodeagent/cgroups"
)

func claim(name string, used, available, inodes, inodesUsed, inodesFree uint64) statsapi.VolumeStats {
	return statsapi.VolumeStats{
		PVCRef:  &statsapi.PVCReference{Namespace: "shop", Name: name},
		FsStats: statsapi.FsStats{UsedBytes: &used, AvailableBytes: &available, Inodes: &inodes, InodesUsed: &inodesUsed, InodesFree: &inodesFree},
	}
}

func TestReporter_Report(t *testing.T) {
	host := cgroups.Figures{At: time.Unix(1000, 0), CPU: time.Hour, WorkingSet: 1 << 30}
	r := &Reporter{
		Node: "n1", HostUsage: func() (cgroups.Figures, error) { return host, nil },
		Claims: func() []statsapi.VolumeStats {
			return []statsapi.VolumeStats{claim("ext4", 60, 35, 10, 4, 6), claim("cephfs", 1, 9, 10, 11, 0), claim("raw", 0, 0, 0, 0, 0)}
		},
		Pools: func(context.Context) disks.Pools {
			return disks.Pools{Pools: []disks.Pool{{Name: "fast", Capacity: 100, Free: 30}}}
		},
		Warnings: func() []health.Warning {
			// Warnings that are not relayed must not displace the others.
			return append(slices.Repeat([]health.Warning{health.New(health.ClusterDNSFailing, "n1", "")}, usage.MaxWarnings), health.Warning{Code: health.BGPFailing})
		},
	}
	r.Feature()
	host.At, host.CPU = host.At.Add(time.Minute), host.CPU+90*time.Second
	want := usage.Report{
		Load: &usage.Load{Time: host.At, MilliCPU: 1500, MemoryBytes: 1 << 30},
		Volumes: []usage.VolumeReport{
			{Namespace: "shop", Name: "ext4", Bytes: usage.Space{Used: 60, Available: 35}, Inodes: usage.Space{Used: 4, Available: 6}},
			{Namespace: "shop", Name: "cephfs", Bytes: usage.Space{Used: 1, Available: 9}},
		},
		Pools:    []usage.PoolReport{{Name: "fast", Bytes: usage.Space{Used: 70, Available: 30}}},
		Warnings: []health.Warning{{Code: health.BGPFailing, Severity: health.SeverityWarning, Host: "n1"}},
		Starting: true,
	}
	for range 2 { // The second request comes too soon for a new rate.
		if got, err := r.report(t.Context()); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("got %+v and the error %v, want %+v", got, err, want)
		}
	}
	r.started = r.started.Add(-startTime)
	if got, err := r.report(t.Context()); err != nil || got.Starting {
		t.Errorf("got %+v and the error %v, want a complete report", got, err)
	}
}
