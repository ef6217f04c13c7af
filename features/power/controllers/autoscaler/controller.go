package autoscaler

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	corev1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/api/autoscaling"
	"github.com/tripod-cluster/tripod/api/machine"
	"github.com/tripod-cluster/tripod/controllers/runtime"
	"github.com/tripod-cluster/tripod/internal/kube/kubenode"
	"github.com/tripod-cluster/tripod/scheduling/simulation"
)

const (
	// scanKey is the only key in the queue.
	scanKey = "cluster"
	// drainScanInterval is the longest time between two scans while a node is being drained.
	drainScanInterval = 2 * time.Second
	// A scan is followed by a pause in proportion to its duration, so that a large cluster is not scanned continuously.
	pauseFactor = 4
	maxPause    = 30 * time.Second
)

// Upgrade is the state of `controld upgrade`.
type Upgrade struct {
	InProgress bool
	// Skip lists the nodes that the upgrade leaves out.
	Skip []string
}

// Config connects the autoscaler to the rest of the control plane. All fields are required.
type Config struct {
	// Simulate returns a private copy of the scheduler's view of the cluster.
	Simulate func() (*simulation.Simulation, error)
	Upgrade  func() (Upgrade, error)
	// IsPeer reports whether a control-plane peer runs on the node's host.
	IsPeer func(*corev1.Node) bool
	// RunsCeph reports whether the named node's host has Ceph daemons.
	RunsCeph func(node string) bool
	// IsWitness reports whether another node's fencing lease depends on the named node.
	IsWitness func(node string) bool
	// CAGeneration is the generation of the CA that issues certificates.
	CAGeneration int
}

type controller struct {
	observer *observer
	applier  *applier
	status   *statusWriter
	metrics  *metrics
	timers   timers
	// No scan starts within pause of plannedAt.
	plannedAt time.Time
	pause     time.Duration
}

// New builds the controller. registerer may be nil.
func New(d runtime.Deps, q runtime.Queue, config Config, machines machine.Client, registerer prometheus.Registerer) (runtime.Controller, error) {
	scanSoon := func() { q.AddAfter(scanKey, 200*time.Millisecond) } // One scan serves a burst of changes.
	var cache *machine.Cache
	cache = machine.NewCache(machines, func(name string) {
		if m := cache.Get(name); m != nil && m.Spec.Autoscale {
			scanSoon()
		}
	})
	o, err := newObserver(d, config, machines, cache)
	if err != nil {
		return runtime.Controller{}, err
	}
	c := &controller{observer: o, status: &statusWriter{client: d.Client}, metrics: newMetrics(registerer)}
	c.applier = &applier{Deps: d, machines: machines, metrics: c.metrics, onWrite: o.bypassCache}
	return runtime.Controller{
		Workers: 1,
		Sources: []runtime.Source{runtime.On(d.Informers.Core().V1().Nodes().Informer(), runtime.Handlers[*corev1.Node]{
			Add: func(node *corev1.Node) {
				if hasRecord(node) || cache.Get(node.Name) != nil {
					scanSoon()
				}
			},
			Update: func(old, node *corev1.Node) {
				if autoscaling.Suspended(node) && kubenode.IsReady(old) != kubenode.IsReady(node) {
					scanSoon()
				}
			},
		})},
		Synced:     o.synced,
		Background: []func(context.Context) error{cache.Run},
		Reconcile: func(ctx context.Context, _ string) (time.Duration, error) {
			if !cache.HasSynced() {
				return time.Second, nil
			}
			next, err := c.scan(ctx)
			if err != nil { // A lasting error on one host must not slow down the scans for all others.
				q.AddAfter(scanKey, defaultSettings().scanInterval)
			}
			return next, err
		},
	}, nil
}

// scan runs one cycle and returns the time until the next one, or 0 if no host is managed.
func (c *controller) scan(ctx context.Context) (time.Duration, error) {
	if paused := c.observer.Clock.Since(c.plannedAt); paused < c.pause {
		return c.pause - paused, nil
	}
	hosts, err := c.observer.hosts(ctx)
	if err != nil {
		return 0, err
	}
	if len(hosts) == 0 {
		c.timers = timers{}
		c.metrics.unregister()
		return 0, c.status.remove(ctx)
	}
	start := c.observer.Clock.Now()
	o, err := c.observer.cluster(ctx, hosts)
	if err != nil {
		return 0, err
	}
	p := makePlan(o, c.timers)
	c.timers = p.timers
	c.plannedAt, c.pause = c.observer.Clock.Now(), min(pauseFactor*c.observer.Clock.Since(start), maxPause)
	errs := c.applier.applyAll(ctx, p.hosts, o.settings)
	c.applier.reportUnplaced(p)
	c.metrics.observe(p, o.now)
	errs = append(errs, c.status.write(ctx, o, p))
	next := o.settings.scanInterval
	if slices.ContainsFunc(p.hosts, func(h *hostPlan) bool {
		return h.state.Phase == autoscaling.Draining || h.state.Phase != h.recorded.Phase
	}) {
		next = min(next, drainScanInterval)
	}
	return next, errors.Join(errs...)
}
