// Package volumestats measures the disk usage of pod volumes in the background, and caches it for eviction,
// /stats/summary and metrics.
package volumestats

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"time"

	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/component-helpers/storage/ephemeral"
	statsapi "k8s.io/kubelet/pkg/apis/stats/v1alpha1"

	"github.com/tripod-cluster/tripod/nodeagent/eviction"
	"github.com/tripod-cluster/tripod/nodeagent/volumes"
	"github.com/tripod-cluster/tripod/nodeagent/volumes/kind"
)

const (
	// RefreshInterval is how often Refresh should be called, and how often a volume with a size limit is measured.
	RefreshInterval = 10 * time.Second

	measureIntervalWithoutSizeLimit = time.Minute      // between measurements of a volume without a size limit
	measureIntervalOfClaim          = 25 * time.Second // shorter, because the warning about a full PVC waits for it
	pauseToMeasureTimeRatio         = 10               // the pause after a measurement is at least this multiple of its duration
	measureTimeout                  = 30 * time.Second // for a storage server to report the usage
	maxConcurrentMeasurements       = 4                // measurements in progress
)

// Source is the subset of volumes.Manager that a Cache uses.
type Source interface {
	Space(ctx context.Context, pod *v1.Pod, v *v1.Volume, limit int64) (kind.Space, error)
	Plugin(*v1.Pod, *v1.Volume) string
}

// Cache holds the last measured usage of each volume, so that readers never wait for a disk. As a prometheus.Collector it
// exports PVC usage under kubelet's metric names, which existing alerts and dashboards expect.
type Cache struct {
	source           Source
	activePods       func() []*v1.Pod
	log              *slog.Logger
	measureSemaphore chan struct{} // limits concurrent measurements

	mu      sync.Mutex
	volumes map[volumeID]*measurement
}

type volumeID struct {
	pod  types.UID
	name string
}

type measurement struct {
	kind.Space
	measuredAt    time.Time // zero if there is no valid measurement
	nextMeasureAt time.Time
	inProgress    bool
}

// New returns an empty Cache for the volumes of the pods that activePods returns.
func New(source Source, activePods func() []*v1.Pod, log *slog.Logger) *Cache {
	return &Cache{source: source, activePods: activePods, log: log, measureSemaphore: make(chan struct{}, maxConcurrentMeasurements), volumes: map[volumeID]*measurement{}}
}

// UsedBytes returns a volume's last measured usage, and false if there is none.
func (c *Cache) UsedBytes(pod types.UID, volume string) (int64, bool) {
	m, ok := c.get(pod, volume)
	return m.Used, ok
}

// Stats returns the usage of a pod's measured volumes in the format of /stats/summary.
func (c *Cache) Stats(p *v1.Pod) []statsapi.VolumeStats {
	var out []statsapi.VolumeStats
	for i := range p.Spec.Volumes {
		v := &p.Spec.Volumes[i]
		m, ok := c.get(p.UID, v.Name)
		if !ok {
			continue
		}
		n := func(i int64) *uint64 { u := uint64(max(i, 0)); return &u }
		s := statsapi.VolumeStats{Name: v.Name, FsStats: statsapi.FsStats{Time: metav1.NewTime(m.measuredAt), AvailableBytes: n(m.Available), CapacityBytes: n(m.Capacity), UsedBytes: n(m.Used),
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

func (c *Cache) get(uid types.UID, volume string) (measurement, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	m := c.volumes[volumeID{uid, volume}]
	if m == nil || m.measuredAt.IsZero() {
		return measurement{}, false
	}
	return *m, true
}

// Refresh starts a background measurement, tracked by wg, for each volume that is due.
func (c *Cache) Refresh(ctx context.Context, wg *sync.WaitGroup) {
	current := map[volumeID]bool{}
	for _, p := range c.activePods() {
		for i := range p.Spec.Volumes {
			v := &p.Spec.Volumes[i]
			id := volumeID{p.UID, v.Name}
			current[id] = true
			if !c.beginMeasurement(id) {
				continue
			}
			wg.Go(func() {
				c.measureSemaphore <- struct{}{}
				defer func() { <-c.measureSemaphore }()
				began := time.Now()
				s, err := c.measure(ctx, p, v)
				if err != nil && !errors.Is(err, volumes.ErrNotMeasured) {
					c.log.Debug("cannot measure volume usage", "pod", p.Namespace+"/"+p.Name, "volume", v.Name, "err", err)
				}
				pause := measureIntervalWithoutSizeLimit
				if v.PersistentVolumeClaim != nil || v.Ephemeral != nil {
					pause = measureIntervalOfClaim
				}
				_, limited := eviction.SizeLimit(v)
				if limited || err != nil && !errors.Is(err, volumes.ErrNotMeasured) { // The volume may not be mounted yet.
					pause = RefreshInterval
				}
				c.endMeasurement(id, s, err, max(pause, pauseToMeasureTimeRatio*time.Since(began)))
			})
		}
	}
	c.prune(current)
}

func (c *Cache) measure(ctx context.Context, p *v1.Pod, v *v1.Volume) (kind.Space, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	if v.EmptyDir == nil { // An emptyDir has no timeout: it is local, and may have many files to count.
		ctx, cancel = context.WithTimeout(ctx, measureTimeout)
		defer cancel()
	}
	l, _ := eviction.SizeLimit(v)
	return c.source.Space(ctx, p, v, l.Value())
}

func (c *Cache) beginMeasurement(id volumeID) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	m := c.volumes[id]
	if m == nil {
		m = &measurement{}
		c.volumes[id] = m
	}
	if m.inProgress || time.Now().Before(m.nextMeasureAt) {
		return false
	}
	m.inProgress = true
	return true
}

func (c *Cache) endMeasurement(id volumeID, s kind.Space, err error, pause time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	m := c.volumes[id]
	if m == nil {
		return
	}
	now := time.Now()
	m.inProgress, m.nextMeasureAt, m.measuredAt = false, now.Add(pause), time.Time{}
	if err == nil {
		m.Space, m.measuredAt = s, now
	}
}

// prune drops the entries of volumes that no active pod has.
func (c *Cache) prune(current map[volumeID]bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for id, m := range c.volumes {
		if !current[id] && !m.inProgress {
			delete(c.volumes, id)
		}
	}
}
