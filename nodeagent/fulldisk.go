package nodeagent

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/tripod-cluster/tripod/nodeagent/cri"
	"github.com/tripod-cluster/tripod/nodeagent/eviction"
	"github.com/tripod-cluster/tripod/nodeagent/node"
	"github.com/tripod-cluster/tripod/nodeagent/usage"
)

const (
	// layersWithin is how long the runtime is given to count anew what containers wrote: containerd does so every 10 s.
	layersWithin = 15 * time.Second
	// settleAfter is the time in which space that was given back shows: containerd removes in the background.
	settleAfter = 2 * time.Second
	clearEvery  = time.Minute // while a disk stays short
)

// clearDisk removes, while a disk is short, what costs no pod its life: containers and logs of pods that have ended, and
// images that nobody uses. It says whether it has done so now.
func (a *Agent) clearDisk(ctx context.Context, short []node.Shortage) bool {
	if was := a.diskShort.Swap(len(short) > 0); len(short) == 0 || was && time.Since(a.cleared) < clearEvery {
		return false
	}
	a.everyWorker((*worker).poke)
	a.settleDisk(ctx)
	short, _ = a.due(v1.NodeDiskPressure)
	if slices.ContainsFunc(short, func(s node.Shortage) bool {
		return slices.ContainsFunc(a.node.ImageDirs(), func(d string) bool { return sameDisk(d, s.Dir) })
	}) && a.importer.Between(func() { a.collectImages(ctx, true) }) {
		a.settleDisk(ctx)
	}
	a.cleared = time.Now()
	return true
}

// settleDisk returns when no disk that is short gains room any more.
func (a *Agent) settleDisk(ctx context.Context) {
	was, _ := a.due(v1.NodeDiskPressure)
	for end := time.Now().Add(goneWithin); len(was) > 0 && time.Now().Before(end) && sleep(ctx, a.settle); {
		is, _ := a.due(v1.NodeDiskPressure)
		if !slices.ContainsFunc(is, func(now node.Shortage) bool {
			return slices.ContainsFunc(was, func(then node.Shortage) bool {
				return then.Signal == now.Signal && then.Dir == now.Dir && then.Left < now.Left
			})
		}) {
			return
		}
		was = is
	}
}

// diskUses measures what each pod has on a file system that is short: its volumes and logs on that of the state, what its
// containers wrote on that of the images.
func (a *Agent) diskUses(ctx context.Context, s node.Shortage) []eviction.Use {
	of := func(t usage.Tree) int64 {
		if s.Resource == node.Inodes {
			return t.Inodes
		}
		return t.Bytes
	}
	layers := a.layers(ctx, s)
	var out []eviction.Use
	for _, p := range a.evictable() {
		u := eviction.Use{Pod: p, Amount: of(layers[p.UID])}
		dirs := []string{cri.LogDir(a.cfg.PodLogsDir, cri.PodRef(p))}
		for _, v := range p.Spec.Volumes {
			if v.EmptyDir != nil && v.EmptyDir.Medium == v1.StorageMediumDefault {
				dirs = append(dirs, filepath.Join(a.volumes.PodDir(p.UID), "volumes", v.Name))
			}
		}
		for _, d := range dirs {
			if !sameDisk(d, s.Dir) {
				continue
			}
			if t, err := usage.Count(ctx, d, 0); err == nil {
				u.Amount += of(t)
			}
		}
		out = append(out, u)
	}
	return out
}

// layers is what containers wrote beside their volumes on the file system that is short, by pod. Figures from before the
// shortage would miss the one that caused it, so newer ones are waited for.
func (a *Agent) layers(ctx context.Context, s node.Shortage) map[types.UID]usage.Tree {
	for {
		call, cancel := context.WithTimeout(ctx, listTimeout)
		list, _ := a.runtime.ListContainerStats(call, nil) // the sync loop tells that the runtime does not answer
		cancel()
		out, stale := map[types.UID]usage.Tree{}, false
		for _, c := range list {
			l := c.GetWritableLayer()
			ref, ok := cri.RefOf(c.GetAttributes().GetLabels())
			if !ok || !s.Images() && !sameDisk(l.GetFsId().GetMountpoint(), s.Dir) {
				continue
			}
			stale = stale || time.Unix(0, l.GetTimestamp()).Before(s.Since)
			t := out[ref.UID]
			out[ref.UID] = usage.Tree{Bytes: t.Bytes + int64(l.GetUsedBytes().GetValue()), Inodes: t.Inodes + int64(l.GetInodesUsed().GetValue())}
		}
		if !stale || time.Since(s.Since) > layersWithin || !sleep(ctx, time.Second) {
			return out
		}
	}
}

func sameDisk(a, b string) bool {
	x, err := os.Stat(a)
	y, yerr := os.Stat(b)
	return err == nil && yerr == nil && x.Sys().(*syscall.Stat_t).Dev == y.Sys().(*syscall.Stat_t).Dev
}
