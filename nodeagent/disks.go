package nodeagent

import (
	"context"
	"errors"
	"path/filepath"
	"sync"
	"time"

	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/component-helpers/storage/ephemeral"
	statsapi "k8s.io/kubelet/pkg/apis/stats/v1alpha1"
	ktypes "k8s.io/kubelet/pkg/types"

	"github.com/tripod-cluster/tripod/nodeagent/cri"
	"github.com/tripod-cluster/tripod/nodeagent/eviction"
	"github.com/tripod-cluster/tripod/nodeagent/pods"
	"github.com/tripod-cluster/tripod/nodeagent/usage"
	"github.com/tripod-cluster/tripod/nodeagent/volumes"
	"github.com/tripod-cluster/tripod/nodeagent/volumes/kind"
)

const (
	limitsEvery  = 10 * time.Second // limits are looked at, and volumes measured that have one
	measureEvery = time.Minute      // other volumes
	measureShare = 10               // a volume rests this many times as long as it took to be measured
	measureWait  = 30 * time.Second // for a server to say how full its volume is
	measuring    = 4                // volumes at a time
	evictGrace   = time.Second
)

// diskUse is what pods have on disks, as it was measured last. Whoever asks for it waits for no disk.
type diskUse struct {
	mu      sync.Mutex
	volumes map[volumeID]*measured
	slots   chan struct{}
}

type volumeID struct {
	pod  types.UID
	name string
}

type measured struct {
	kind.Space
	at   time.Time // zero before the first time
	next time.Time
	busy bool
}

func newDiskUse() *diskUse {
	return &diskUse{volumes: map[volumeID]*measured{}, slots: make(chan struct{}, measuring)}
}

func (d *diskUse) get(uid types.UID, volume string) (measured, bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	m := d.volumes[volumeID{uid, volume}]
	if m == nil || m.at.IsZero() {
		return measured{}, false
	}
	return *m, true
}

// watchDisks measures what pods have on disks, and ends those that have more than they may.
func (a *Agent) watchDisks(ctx context.Context) {
	var wg sync.WaitGroup
	defer wg.Wait()
	t := time.NewTicker(limitsEvery)
	defer t.Stop()
	for {
		a.measureVolumes(ctx, &wg)
		a.evictOverLimit(ctx)
		select {
		case <-ctx.Done():
			return
		case <-t.C:
		}
	}
}

// measureVolumes begins to measure each volume whose time has come.
func (a *Agent) measureVolumes(ctx context.Context, wg *sync.WaitGroup) {
	there := map[volumeID]bool{}
	for _, p := range a.running("") {
		for i := range p.Spec.Volumes {
			v := &p.Spec.Volumes[i]
			id := volumeID{p.UID, v.Name}
			there[id] = true
			if !a.disks.begin(id) {
				continue
			}
			wg.Go(func() {
				a.disks.slots <- struct{}{}
				defer func() { <-a.disks.slots }()
				began := time.Now()
				s, err := a.measure(ctx, p, v)
				if err != nil && !errors.Is(err, volumes.ErrNotMeasured) {
					a.cfg.Logger.Debug("volume not measured", "pod", p.Namespace+"/"+p.Name, "volume", v.Name, "err", err)
				}
				pause := measureEvery
				_, limited := eviction.SizeLimit(v)
				if limited || err != nil && !errors.Is(err, volumes.ErrNotMeasured) { // it may not be there yet
					pause = limitsEvery
				}
				a.disks.end(id, s, err, max(pause, measureShare*time.Since(began)))
			})
		}
	}
	a.disks.keep(there)
}

func (a *Agent) measure(ctx context.Context, p *v1.Pod, v *v1.Volume) (kind.Space, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	if v.EmptyDir == nil { // which is this host's own, and may have many files
		ctx, cancel = context.WithTimeout(ctx, measureWait)
		defer cancel()
	}
	l, _ := eviction.SizeLimit(v)
	return a.volumes.Space(ctx, p, v, l.Value())
}

func (d *diskUse) begin(id volumeID) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	m := d.volumes[id]
	if m == nil {
		m = &measured{}
		d.volumes[id] = m
	}
	if m.busy || time.Now().Before(m.next) {
		return false
	}
	m.busy = true
	return true
}

func (d *diskUse) end(id volumeID, s kind.Space, err error, pause time.Duration) {
	d.mu.Lock()
	defer d.mu.Unlock()
	m := d.volumes[id]
	if m == nil {
		return
	}
	now := time.Now()
	m.busy, m.next, m.at = false, now.Add(pause), time.Time{}
	if err == nil {
		m.Space, m.at = s, now
	}
}

// keep forgets volumes that are not there any more.
func (d *diskUse) keep(there map[volumeID]bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for id, m := range d.volumes {
		if !there[id] && !m.busy {
			delete(d.volumes, id)
		}
	}
}

// evictOverLimit ends the pods that have more on the host's disks than their limits say.
func (a *Agent) evictOverLimit(ctx context.Context) {
	var limited []*v1.Pod
	for _, p := range a.running("") {
		if eviction.Measured(p) {
			limited = append(limited, p)
		}
	}
	if len(limited) == 0 {
		return
	}
	written := a.written(ctx, limited)
	for _, p := range limited {
		use := eviction.Disk{Volumes: map[string]int64{}, Containers: written[p.UID]}
		for i := range p.Spec.Volumes {
			v := &p.Spec.Volumes[i]
			if m, ok := a.disks.get(p.UID, v.Name); ok && v.EmptyDir != nil && v.EmptyDir.Medium == v1.StorageMediumDefault {
				use.Volumes[v.Name] = m.Used
			}
		}
		if why := eviction.OverLimit(p, use); why != "" {
			a.evict(p, pods.Stop{Grace: evictGrace, Reason: eviction.Reason, Message: why})
		}
	}
}

// written is what the containers of pods with a limit wrote beside their volumes, and their logs.
func (a *Agent) written(ctx context.Context, limited []*v1.Pod) map[types.UID]map[string]int64 {
	out := map[types.UID]map[string]int64{}
	for _, p := range limited {
		if eviction.Containers(p) {
			out[p.UID] = map[string]int64{}
		}
	}
	if len(out) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, listTimeout)
	defer cancel()
	list, err := a.runtime.ListContainerStats(ctx, nil)
	if err != nil {
		return nil // the sync loop tells that the runtime does not answer
	}
	for _, s := range list {
		l := s.GetAttributes().GetLabels()
		ref, ok := cri.RefOf(l)
		of := out[ref.UID]
		if !ok || of == nil {
			continue
		}
		name := l[ktypes.KubernetesContainerNameLabel]
		of[name] += int64(s.GetWritableLayer().GetUsedBytes().GetValue())
	}
	for _, p := range limited {
		for name := range out[p.UID] {
			if t, err := usage.Count(ctx, filepath.Join(cri.LogDir(a.cfg.PodLogsDir, cri.PodRef(p)), name), 0); err == nil {
				out[p.UID][name] += t.Bytes
			}
		}
	}
	return out
}

// volumeStats are the volumes of a pod, as far as they were measured, in the form of /stats/summary.
func (a *Agent) volumeStats(p *v1.Pod) []statsapi.VolumeStats {
	var out []statsapi.VolumeStats
	for i := range p.Spec.Volumes {
		v := &p.Spec.Volumes[i]
		m, ok := a.disks.get(p.UID, v.Name)
		if !ok {
			continue
		}
		n := func(i int64) *uint64 { u := uint64(max(i, 0)); return &u }
		s := statsapi.VolumeStats{Name: v.Name, FsStats: statsapi.FsStats{Time: metav1.NewTime(m.at), AvailableBytes: n(m.Available), CapacityBytes: n(m.Capacity), UsedBytes: n(m.Used),
			InodesFree: n(m.InodesFree), Inodes: n(m.Inodes), InodesUsed: n(m.InodesUsed)}}
		switch {
		case v.PersistentVolumeClaim != nil:
			s.PVCRef = &statsapi.PVCReference{Namespace: p.Namespace, Name: v.PersistentVolumeClaim.ClaimName}
		case v.Ephemeral != nil:
			s.PVCRef = &statsapi.PVCReference{Namespace: p.Namespace, Name: ephemeral.VolumeClaimName(p, v)}
		}
		out = append(out, s)
	}
	return out
}
