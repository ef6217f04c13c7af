package evictor

import (
	"context"
	"path/filepath"
	"sync"

	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
	ktypes "k8s.io/kubelet/pkg/types"

	"github.com/tripod-cluster/tripod/internal/host/aligned"
	"github.com/tripod-cluster/tripod/nodeagent/cri"
	"github.com/tripod-cluster/tripod/nodeagent/eviction"
	"github.com/tripod-cluster/tripod/nodeagent/internal/volumestats"
	"github.com/tripod-cluster/tripod/nodeagent/pods"
	"github.com/tripod-cluster/tripod/nodeagent/usage"
)

// watchStorageLimits periodically measures volumes and evicts pods that exceed their ephemeral storage limits, until ctx
// is cancelled.
func (m *Manager) watchStorageLimits(ctx context.Context) {
	var wg sync.WaitGroup
	defer wg.Wait()
	tick := aligned.Tick(ctx, volumestats.RefreshInterval)
	for {
		m.cfg.Volumes.Refresh(ctx, &wg)
		m.EnforceStorageLimits(ctx)
		select {
		case <-ctx.Done():
			return
		case <-tick:
		}
	}
}

// EnforceStorageLimits evicts the pods that exceed an ephemeral storage limit or an emptyDir sizeLimit.
func (m *Manager) EnforceStorageLimits(ctx context.Context) {
	var limited []*v1.Pod
	for _, p := range m.cfg.Pods.Active() {
		if eviction.HasStorageLimit(p) {
			limited = append(limited, p)
		}
	}
	if len(limited) == 0 {
		return
	}
	written := m.containerDiskUsage(ctx, limited)
	for _, p := range limited {
		use := eviction.Disk{Volumes: map[string]int64{}, Containers: written[p.UID], ManagedFiles: m.managedFileBytes(ctx, p)}
		for i := range p.Spec.Volumes {
			v := &p.Spec.Volumes[i]
			if used, ok := m.cfg.Volumes.UsedBytes(p.UID, v.Name); ok && v.EmptyDir != nil && v.EmptyDir.Medium == v1.StorageMediumDefault {
				use.Volumes[v.Name] = used
			}
		}
		if why := eviction.OverLimit(p, use); why != "" {
			m.cfg.Pods.Evict(p, pods.Stop{Grace: MinGrace, Reason: eviction.Reason, Message: why})
		}
	}
}

// containerDiskUsage returns the bytes in the writable layer and logs of each container, by pod and container name. It
// covers only pods with an ephemeral storage limit.
func (m *Manager) containerDiskUsage(ctx context.Context, limited []*v1.Pod) map[types.UID]map[string]int64 {
	out := map[types.UID]map[string]int64{}
	for _, p := range limited {
		if eviction.HasContainerStorageLimit(p) {
			out[p.UID] = map[string]int64{}
		}
	}
	if len(out) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, statsTimeout)
	defer cancel()
	list, err := m.cfg.Runtime.ListContainerStats(ctx, nil)
	if err != nil {
		return nil // The sync loop reports an unreachable runtime.
	}
	for _, s := range list {
		l := s.GetAttributes().GetLabels()
		ref, ok := cri.RefOf(l)
		byContainer := out[ref.UID]
		if !ok || byContainer == nil {
			continue
		}
		name := l[ktypes.KubernetesContainerNameLabel]
		byContainer[name] += int64(s.GetWritableLayer().GetUsedBytes().GetValue())
	}
	for _, p := range limited {
		for name := range out[p.UID] {
			if t, err := usage.Count(ctx, filepath.Join(cri.LogDir(m.cfg.PodLogsDir, cri.PodRef(p)), name), 0); err == nil {
				out[p.UID][name] += t.Bytes
			}
		}
	}
	return out
}
