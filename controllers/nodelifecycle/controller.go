package nodelifecycle

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"
	coordinationv1 "k8s.io/api/coordination/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/types"
	coordinationinformers "k8s.io/client-go/informers/coordination/v1"
	"k8s.io/client-go/kubernetes"
	corelisters "k8s.io/client-go/listers/core/v1"
	"k8s.io/client-go/tools/cache"
	"k8s.io/client-go/tools/record"
	"k8s.io/utils/clock"

	"github.com/tripod-cluster/tripod/controllers/runtime"
	"github.com/tripod-cluster/tripod/controllers/runtime/podindex"
)

type controller struct {
	client kubernetes.Interface
	nodes  corelisters.NodeLister
	pods   podindex.Index
	events record.EventRecorder
	clock  clock.PassiveClock
	log    *slog.Logger
	queue  runtime.Queue
	grace  time.Duration
	pulse  *pulse

	detector  *failureDetector
	markLimit *rate.Limiter

	mu        sync.Mutex
	evictedAt map[string]time.Time // zone to when a node of it last got a NoExecute taint
	allDown   bool
	zones     map[string]zoneState // as of the last survey

	// A survey walks all nodes, so it is made only after one has changed, and then serves for all that have.
	surveying sync.Mutex
	stale     atomic.Bool
}

// New builds the controller. A node that has been silent for grace counts as
// lost.
func New(d runtime.Deps, q runtime.Queue, grace time.Duration) (runtime.Controller, error) {
	return NewWithLiveness(d, q, grace, nil)
}

// NewWithLiveness is like New, but also considers the given evidence before a node counts as lost. liveness may be nil.
func NewWithLiveness(d runtime.Deps, q runtime.Queue, grace time.Duration, liveness *Liveness) (runtime.Controller, error) {
	core := d.Informers.Core().V1()
	index, err := podindex.New(core.Pods().Informer())
	if err != nil {
		return runtime.Controller{}, err
	}
	c := &controller{
		client: d.Client, nodes: core.Nodes().Lister(), pods: index, events: d.Recorder, clock: d.Clock, log: d.Log,
		queue: q, grace: grace, pulse: newPulse(d.Clock), evictedAt: map[string]time.Time{},
		markLimit: rate.NewLimiter(marksPerSecond, markBurst),
	}
	c.detector = &failureDetector{Liveness: *cmp.Or(liveness, &leasesOnly), pulse: c.pulse, nodes: c.nodes, clock: d.Clock, grace: grace, probes: map[string]probeResult{}}
	leases := coordinationinformers.NewLeaseInformer(d.Client, corev1.NamespaceNodeLease, 0, cache.Indexers{})
	return runtime.Controller{
		Workers: 32, // The probe of a dead host occupies a worker for seconds.
		Private: []cache.SharedInformer{leases},
		Sources: []runtime.Source{
			runtime.On(core.Nodes().Informer(), runtime.Handlers[*corev1.Node]{
				Add: func(n *corev1.Node) {
					c.pulse.node(n)
					c.stale.Store(true)
					q.Add(n.Name)
				},
				Update: func(o, n *corev1.Node) {
					c.pulse.node(n)
					if readiness(o) != readiness(n) || surveyed(o) != surveyed(n) || zoneOf(o) != zoneOf(n) {
						c.stale.Store(true)
					}
					q.Add(n.Name)
				},
				Delete: func(n *corev1.Node) {
					c.pulse.forget(n.Name)
					c.stale.Store(true)
					q.Add(n.Name)
				},
			}),
			// A renewal changes nothing but the time to look next, and there are
			// many: the queue is told only when the node may come back to life.
			runtime.Each(leases, func(l *coordinationv1.Lease) {
				if c.pulse.lease(l) {
					if n, err := c.nodes.Get(l.Name); err == nil && readiness(n) != corev1.ConditionTrue {
						q.Add(l.Name)
					}
				}
			}),
		},
		Synced:    []cache.InformerSynced{core.Pods().Informer().HasSynced},
		Reconcile: c.reconcile,
	}, nil
}

// surveyed looks whether all zones are down, and on a change of that has every
// node reconciled.
func (c *controller) surveyed() {
	c.surveying.Lock()
	defer c.surveying.Unlock()
	if !c.stale.Swap(false) {
		return
	}
	nodes, err := c.nodes.List(labels.Everything())
	if err != nil {
		return
	}
	zones, allDown := survey(nodes)
	c.mu.Lock()
	changed := allDown != c.allDown
	c.zones, c.allDown = zones, allDown
	c.mu.Unlock()
	if !changed {
		return
	}
	if allDown {
		c.log.Warn("no node of any zone is ready: evictions are suspended", "nodes", len(nodes))
	} else {
		c.log.Info("nodes are ready again: evictions are resumed", "nodes", len(nodes))
		c.pulse.refresh()
	}
	for _, n := range nodes {
		c.queue.Add(n.Name)
	}
}

func (c *controller) reconcile(ctx context.Context, name string) (time.Duration, error) {
	c.surveyed()
	node, err := c.nodes.Get(name)
	if apierrors.IsNotFound(err) {
		c.detector.forget(name)
		return 0, nil
	}
	if err != nil {
		return 0, err
	}
	next, err := c.watchSilence(ctx, &node)
	if err != nil {
		return 0, err
	}
	taintWait, taintErr := c.taint(ctx, node)
	var markWait time.Duration
	if readiness(node) != corev1.ConditionTrue {
		markWait, err = c.markPods(ctx, node)
	} else {
		*c.pulse.markingPass(name) = markingPass{}
		err = c.tellGrace(ctx, node)
	}
	return min(next, cmp.Or(taintWait, next), cmp.Or(markWait, next)), errors.Join(taintErr, err)
}

// lostAfterAnnotation is on the nodes that want to know how long they may be silent.
const lostAfterAnnotation = "tripod.dev/lost-after"

// tellGrace answers such a node, which renews its Lease the less often for it.
func (c *controller) tellGrace(ctx context.Context, n *corev1.Node) error {
	if told, asks := n.Annotations[lostAfterAnnotation]; !asks || told == c.grace.String() {
		return nil
	}
	patch := fmt.Appendf(nil, `{"metadata":{"annotations":{%q:%q}}}`, lostAfterAnnotation, c.grace)
	_, err := c.client.CoreV1().Nodes().Patch(ctx, n.Name, types.MergePatchType, patch, metav1.PatchOptions{})
	if err != nil && !apierrors.IsNotFound(err) {
		return fmt.Errorf("annotate node %s with its heartbeat grace period: %w", n.Name, err)
	}
	return nil
}

// watchSilence writes the Unknown conditions once the node has been silent for
// too long, and returns when to look again. It replaces *node by what it wrote.
func (c *controller) watchSilence(ctx context.Context, node **corev1.Node) (time.Duration, error) {
	n := *node
	grace := c.grace
	if condition(n.Status.Conditions, corev1.NodeReady) == nil {
		grace = max(grace, startupGrace)
	}
	if left := grace - c.pulse.silence(n.Name); left > 0 {
		return left + 10*time.Millisecond, nil
	}
	conditions, changed := silenced(n, c.clock.Now())
	if !changed {
		return grace, nil
	}
	if left := c.detector.timeLeft(ctx, n, grace); left > 0 {
		return left, nil
	}
	lease, err := c.client.CoordinationV1().Leases(corev1.NamespaceNodeLease).Get(ctx, n.Name, metav1.GetOptions{})
	switch {
	case err == nil:
		if c.pulse.lease(lease) {
			return grace, nil
		}
	case !apierrors.IsNotFound(err):
		return 0, fmt.Errorf("read lease of node %s: %w", n.Name, err)
	}
	want := n.DeepCopy()
	want.Status.Conditions = conditions
	got, err := c.client.CoreV1().Nodes().UpdateStatus(ctx, want, metav1.UpdateOptions{})
	if apierrors.IsNotFound(err) {
		return grace, nil
	}
	if err != nil {
		return 0, fmt.Errorf("mark the status of node %s as unknown: %w", n.Name, err)
	}
	c.log.Warn("node stopped sending heartbeats", "node", n.Name, "silent", c.detector.silence(n.Name).Round(time.Second))
	c.events.Eventf(nodeRef(n), corev1.EventTypeNormal, "NodeNotReady", "Node %s status is now: NodeNotReady", n.Name)
	*node = got
	return grace, nil
}

// nodeRef refers to a node as kubectl describe looks for its events: by name.
func nodeRef(n *corev1.Node) *corev1.ObjectReference {
	return &corev1.ObjectReference{APIVersion: "v1", Kind: "Node", Name: n.Name, UID: types.UID(n.Name)}
}

// taint brings the node's taints in line with its conditions. A positive
// duration asks to try again, for a NoExecute taint had to wait.
func (c *controller) taint(ctx context.Context, n *corev1.Node) (time.Duration, error) {
	c.mu.Lock()
	zones, suspended := c.zones, c.allDown
	c.mu.Unlock()
	suspended = suspended || c.detector.returned(ctx, n)
	var wait time.Duration
	list, changed, needed := taints(n, func() bool {
		wait = c.turn(zoneOf(n), zones[zoneOf(n)])
		return wait == 0
	}, suspended, c.clock.Now())
	if changed {
		patch, err := json.Marshal(map[string]any{
			// Taints are replaced as a whole: not over what was not seen.
			"metadata": map[string]any{"uid": n.UID, "resourceVersion": n.ResourceVersion},
			"spec":     map[string]any{"taints": list},
		})
		if err != nil {
			return 0, err
		}
		_, err = c.client.CoreV1().Nodes().Patch(ctx, n.Name, types.MergePatchType, patch, metav1.PatchOptions{})
		if err != nil && !apierrors.IsNotFound(err) {
			return 0, fmt.Errorf("write taints of node %s: %w", n.Name, err)
		}
	}
	if !needed {
		return 0, nil
	}
	return wait, nil
}

// turn returns 0 when a node of the zone may get a NoExecute taint now, and
// takes the turn; otherwise how long to wait.
func (c *controller) turn(zone string, z zoneState) time.Duration {
	interval := z.interval()
	if interval == 0 {
		return evictionInterval // look whether the zone is better then
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	now := c.clock.Now()
	if last, ok := c.evictedAt[zone]; ok && now.Sub(last) < interval {
		return interval - now.Sub(last)
	}
	c.evictedAt[zone] = now
	return 0
}
