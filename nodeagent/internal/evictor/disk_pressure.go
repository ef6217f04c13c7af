package evictor

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/tripod-cluster/tripod/internal/host/delay"
	"github.com/tripod-cluster/tripod/nodeagent/cri"
	"github.com/tripod-cluster/tripod/nodeagent/eviction"
	"github.com/tripod-cluster/tripod/nodeagent/node"
	"github.com/tripod-cluster/tripod/nodeagent/usage"
)

const (
	// layerStatsTimeout limits the wait for fresh writable layer statistics. containerd refreshes them every 10 s.
	layerStatsTimeout = 15 * time.Second
	// defaultSettleTime is how long freed disk space takes to show, because containerd deletes in the background.
	defaultSettleTime = 2 * time.Second
	reclaimInterval   = time.Minute // between garbage collections while disk pressure lasts
)

// reclaimDisk frees disk space without evicting pods. Under disk pressure it removes unused images and the containers
// and logs of terminated pods. It reports whether it ran.
func (m *Manager) reclaimDisk(ctx context.Context, shortages []node.Shortage) bool {
	if previous := m.diskPressure.Swap(len(shortages) > 0); len(shortages) == 0 || previous && time.Since(m.lastReclaim) < reclaimInterval {
		return false
	}
	m.cfg.Pods.WakeAll()
	m.waitForDiskToSettle(ctx)
	shortages, _ = m.thresholdsMet(v1.NodeDiskPressure)
	if slices.ContainsFunc(shortages, func(s node.Shortage) bool {
		return slices.ContainsFunc(m.cfg.Node.ImageDirs(), func(d string) bool { return sameFileSystem(d, s.Dir) })
	}) && m.cfg.RemoveUnusedImages(ctx) {
		m.waitForDiskToSettle(ctx)
	}
	m.lastReclaim = time.Now()
	return true
}

// waitForDiskToSettle returns when free space has stopped growing on all file systems under pressure.
func (m *Manager) waitForDiskToSettle(ctx context.Context) {
	previous, _ := m.thresholdsMet(v1.NodeDiskPressure)
	for end := time.Now().Add(evictedPodCleanupTimeout); len(previous) > 0 && time.Now().Before(end) && delay.Sleep(ctx, m.SettleTime); {
		current, _ := m.thresholdsMet(v1.NodeDiskPressure)
		if !slices.ContainsFunc(current, func(now node.Shortage) bool {
			return slices.ContainsFunc(previous, func(then node.Shortage) bool {
				return then.Signal == now.Signal && then.Dir == now.Dir && then.Left < now.Left
			})
		}) {
			return
		}
		previous = current
	}
}

// podDiskUsage measures each evictable pod's usage of the file system under pressure: emptyDir volumes, logs and
// managed files on nodefs, and writable layers on imagefs.
func (m *Manager) podDiskUsage(ctx context.Context, s node.Shortage) []eviction.Use {
	amount := func(t usage.Tree) int64 {
		if s.Resource == node.Inodes {
			return t.Inodes
		}
		return t.Bytes
	}
	layers := m.writableLayerUsage(ctx, s)
	var out []eviction.Use
	for _, p := range m.cfg.Pods.Evictable() {
		u := eviction.Use{Pod: p, Amount: amount(layers[p.UID])}
		dirs := append(m.managedFilePaths(p), cri.LogDir(m.cfg.PodLogsDir, cri.PodRef(p)))
		for _, v := range p.Spec.Volumes {
			if v.EmptyDir != nil && v.EmptyDir.Medium == v1.StorageMediumDefault {
				dirs = append(dirs, filepath.Join(m.cfg.PodDir(p.UID), "volumes", v.Name)+"/.") // The path may be a symbolic link.
			}
		}
		for _, d := range dirs {
			if !sameFileSystem(d, s.Dir) {
				continue
			}
			if t, err := usage.Count(ctx, d, 0); err == nil {
				u.Amount += amount(t)
			}
		}
		out = append(out, u)
	}
	return out
}

// writableLayerUsage returns the size of each pod's writable layers on the file system under pressure. It waits for
// statistics newer than the start of the pressure, because older ones would miss the container that caused it.
func (m *Manager) writableLayerUsage(ctx context.Context, s node.Shortage) map[types.UID]usage.Tree {
	for {
		call, cancel := context.WithTimeout(ctx, statsTimeout)
		list, _ := m.cfg.Runtime.ListContainerStats(call, nil) // The sync loop reports an unreachable runtime.
		cancel()
		out, stale := map[types.UID]usage.Tree{}, false
		for _, c := range list {
			l := c.GetWritableLayer()
			ref, ok := cri.RefOf(c.GetAttributes().GetLabels())
			if !ok || !s.Images() && !sameFileSystem(l.GetFsId().GetMountpoint(), s.Dir) {
				continue
			}
			stale = stale || time.Unix(0, l.GetTimestamp()).Before(s.Since)
			t := out[ref.UID]
			out[ref.UID] = usage.Tree{Bytes: t.Bytes + int64(l.GetUsedBytes().GetValue()), Inodes: t.Inodes + int64(l.GetInodesUsed().GetValue())}
		}
		if !stale || time.Since(s.Since) > layerStatsTimeout || !delay.Sleep(ctx, time.Second) {
			return out
		}
	}
}

func sameFileSystem(a, b string) bool {
	x, err := os.Stat(a)
	y, yerr := os.Stat(b)
	return err == nil && yerr == nil && x.Sys().(*syscall.Stat_t).Dev == y.Sys().(*syscall.Stat_t).Dev
}
