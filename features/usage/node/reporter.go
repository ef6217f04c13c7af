// Package node reports a node's load, fill levels and warnings to the leader.
package node

import (
	"context"
	"sync"
	"time"

	statsapi "k8s.io/kubelet/pkg/apis/stats/v1alpha1"

	"github.com/tripod-cluster/tripod/api/disks"
	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/features/usage"
	"github.com/tripod-cluster/tripod/internal/hostapi"
	"github.com/tripod-cluster/tripod/nodeagent/cgroups"
	"github.com/tripod-cluster/tripod/nodeagent/feature"
)

const (
	// minCPUWindow is the shortest time over which a CPU rate is computed.
	minCPUWindow = time.Second
	// startTime is how long noded may need to run all its checks once. Those of the host begin after a minute.
	startTime = 2 * time.Minute
)

// Reporter answers from what noded measures anyway. It is safe for concurrent use. All exported fields are required.
type Reporter struct {
	Node string
	// HostUsage reads the root cgroup.
	HostUsage func() (cgroups.Figures, error)
	Claims    func() []statsapi.VolumeStats
	Pools     func(context.Context) disks.Pools
	Warnings  func() []health.Warning

	started time.Time

	mu       sync.Mutex
	previous cgroups.Figures
	milliCPU *int64 // the rate up to previous, or nil if there has been only one reading
}

// Feature serves the report. It reads the CPU counter once, so that the first report has a rate.
func (r *Reporter) Feature() feature.Feature {
	r.started = time.Now()
	r.load()
	return feature.Feature{Routes: []hostapi.Handler{hostapi.Handle(usage.ReportRoute, hostapi.NoRequest(r.report))}}
}

func (r *Reporter) report(ctx context.Context) (usage.Report, error) {
	report := usage.Report{Starting: time.Since(r.started) < startTime, Load: r.load(), Warnings: usage.BoundWarnings(r.Node, r.Warnings())}
	for _, s := range r.Claims() {
		v := usage.VolumeReport{Namespace: s.PVCRef.Namespace, Name: s.PVCRef.Name, Bytes: space(s.UsedBytes, s.AvailableBytes)}
		// A file system without a limit of inodes, such as CephFS, reports numbers that do not add up.
		if inodes := space(s.InodesUsed, s.InodesFree); inodes.IsValid() && inodes.Capacity() == int64(*s.Inodes) {
			v.Inodes = inodes
		}
		if v.Bytes.IsValid() { // A raw block volume has only a size.
			report.Volumes = append(report.Volumes, v)
		}
	}
	for _, p := range r.Pools(ctx).Pools {
		report.Pools = append(report.Pools, usage.PoolReport{Name: p.Name, Bytes: usage.Space{Used: p.Capacity - p.Free, Available: p.Free}, Failing: p.Message != ""})
	}
	return report, nil
}

func space(used, available *uint64) usage.Space {
	return usage.Space{Used: int64(*used), Available: int64(*available)}
}

// load returns nil if the cgroup cannot be read, or if there is no rate yet.
func (r *Reporter) load() *usage.Load {
	r.mu.Lock()
	defer r.mu.Unlock()
	now, err := r.HostUsage()
	if err != nil {
		return nil
	}
	switch window := now.At.Sub(r.previous.At); {
	case r.previous.At.IsZero() || now.CPU < r.previous.CPU:
		r.previous = now
	case window >= minCPUWindow:
		r.milliCPU, r.previous = new(int64(1000*(now.CPU-r.previous.CPU).Seconds()/window.Seconds())), now
	}
	if r.milliCPU == nil {
		return nil
	}
	return &usage.Load{Time: now.At, MilliCPU: *r.milliCPU, MemoryBytes: int64(now.WorkingSet)}
}
