// Package evictor is the node's eviction manager. It monitors node pressure and ephemeral storage limits, reclaims disk
// space, and evicts the pods that package eviction selects.
package evictor

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/tripod-cluster/tripod/nodeagent/internal/volumestats"
	"github.com/tripod-cluster/tripod/nodeagent/node"
	"github.com/tripod-cluster/tripod/nodeagent/pods"
)

const (
	// MinGrace is the grace period of a hard eviction, and the minimum for a soft eviction.
	MinGrace = time.Second

	statsTimeout = 30 * time.Second // for one ListContainerStats call
)

// Pods gives access to the node's pods.
type Pods interface {
	// Active returns the pods that hold resources on the node.
	Active() []*v1.Pod
	// Evictable returns the active pods that have not completed, with their allocated resources.
	Evictable() []*v1.Pod
	// Evict begins to terminate a pod as failed.
	Evict(*v1.Pod, pods.Stop)
	// Worker returns a pod's worker, or nil.
	Worker(types.UID) Worker
	// WakeAll makes all workers sync, so that they notice Manager.DiskPressure.
	WakeAll()
}

// Worker controls the termination of one pod.
type Worker interface {
	// CleanedUp reports whether the pod's processes, volumes and cgroup are gone.
	CleanedUp() bool
	// ShortenGrace limits the remaining grace period.
	ShortenGrace(time.Duration)
}

// Node is the subset of node.Manager that evaluates eviction thresholds.
type Node interface {
	Shortages(v1.NodeConditionType) (shortages []node.Shortage, headroom uint64)
	ImageDirs() []string
}

// Cgroups measures a pod's memory in bytes and its number of processes and threads.
type Cgroups interface {
	WorkingSet(types.UID, v1.PodQOSClass) (int64, error)
	Tasks(types.UID, v1.PodQOSClass) (int64, error)
}

// Runtime reports the sizes of writable container layers.
type Runtime interface {
	ListContainerStats(context.Context, *runtimeapi.ContainerStatsFilter) ([]*runtimeapi.ContainerStats, error)
}

// Config has the dependencies and settings of a Manager.
type Config struct {
	Pods    Pods
	Node    Node
	Cgroups Cgroups
	Runtime Runtime
	Volumes *volumestats.Cache // refreshed by Run

	PodDir             func(types.UID) string
	PodLogsDir         string
	GracePeriod        func(*v1.Pod) time.Duration // returns the pod's own termination grace period
	SoftEvictionGrace  time.Duration               // the maximum grace period of a soft eviction
	RemoveUnusedImages func(context.Context) bool  // returns false if it cannot run now
	// ReleaseEndedLogs, if it is set, frees some space on the file system of dir. It returns 0 if it cannot.
	ReleaseEndedLogs func(dir string) (bytes uint64)

	NodeEvent func(eventType, reason, message string)
	Evictions *prometheus.CounterVec // labelled by eviction signal
	Logger    *slog.Logger
}

// Manager evicts the pods of one node.
type Manager struct {
	// SettleTime is how long freed disk space takes to show. It may be changed before Run.
	SettleTime time.Duration

	cfg          Config
	diskPressure atomic.Bool
	lastReclaim  time.Time // used only by the goroutine that watches disk pressure
}

// New returns a Manager. It evicts nothing until Run is called.
func New(cfg Config) *Manager { return &Manager{cfg: cfg, SettleTime: defaultSettleTime} }

// Run evicts pods as needed until ctx is cancelled. Each pressure condition has its own goroutine, because counting
// files is slow and memory pressure cannot wait for it.
func (m *Manager) Run(ctx context.Context) {
	var wg sync.WaitGroup
	wg.Go(func() { m.watchStorageLimits(ctx) })
	wg.Go(func() { m.watchPressure(ctx, v1.NodeMemoryPressure, assumedMemoryBytesPerSecond) })
	wg.Go(func() { m.watchPressure(ctx, v1.NodePIDPressure, assumedPIDsPerSecond) })
	wg.Go(func() { m.watchPressure(ctx, v1.NodeDiskPressure, 1) })
	wg.Wait()
}

// DiskPressure reports whether a disk eviction threshold was met at the last check. It does not block.
func (m *Manager) DiskPressure() bool { return m.diskPressure.Load() }
