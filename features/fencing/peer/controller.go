package peer

import (
	"context"
	"errors"
	"fmt"
	"runtime/debug"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/kubernetes/scheme"
	typedcorev1 "k8s.io/client-go/kubernetes/typed/core/v1"
	"k8s.io/client-go/tools/cache"
	events "k8s.io/client-go/tools/record"
	"k8s.io/client-go/util/workqueue"

	"github.com/tripod-cluster/tripod/api/autoscaling"
	"github.com/tripod-cluster/tripod/api/fencing"
	"github.com/tripod-cluster/tripod/internal/host/delay"
	"github.com/tripod-cluster/tripod/internal/kube/kubenode"
	"github.com/tripod-cluster/tripod/internal/kube/listen"
	"github.com/tripod-cluster/tripod/internal/kube/podtable"
	"github.com/tripod-cluster/tripod/internal/records"
)

const (
	// workers is enough to wait for the witnesses of a whole rack at once.
	workers          = 64
	reconcileTimeout = time.Minute
	sweepInterval    = 5 * time.Second
	// maxSuspectsPerSweep bounds the requests to witnesses after an outage of the control plane, when all nodes are overdue.
	maxSuspectsPerSweep = workers / 2
)

// controller reconciles nodes during one leadership term. Its keys are node names.
type controller struct {
	*Manager
	kube     *kubeAPI
	queue    workqueue.TypedRateLimitingInterface[string]
	recorder events.EventRecorder
	// watchPods subscribes to pod events when it is first called, so that they cost nothing until a node is fenced.
	watchPods func()
	// background runs a function that may outlast a reconciliation, but not the term.
	background spawner
	// revoking serializes the revocations, which would otherwise conflict with each other.
	revoking sync.Mutex
	// incidents maps a node's name to its *incident.
	incidents sync.Map
}

// incident is what the leader remembers about one period of a node's silence. A renewal through Raft ends it. Only the
// worker that reconciles the node uses it.
type incident struct {
	renewal    renewalID
	proof      proofProgress
	evacuation evacuationProgress
}

// Lead fences nodes until ctx ends. The leader runs it.
func (m *Manager) Lead(ctx context.Context, ready func()) error {
	if !cache.WaitForCacheSync(ctx.Done(), m.cachesSynced) {
		return nil
	}
	if err := m.cfg.Records.ReadIndex(ctx); err != nil {
		return fmt.Errorf("read the fencing leases: %w", err)
	}
	c := &controller{Manager: m, kube: m.api.Load()}
	broadcaster := events.NewBroadcaster()
	defer broadcaster.Shutdown()
	broadcaster.StartRecordingToSink(&typedcorev1.EventSinkImpl{Interface: c.kube.client.CoreV1().Events("")})
	c.recorder = broadcaster.NewRecorder(scheme.Scheme, corev1.EventSource{Component: "fencing-controller"})

	var running sync.WaitGroup
	defer running.Wait()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	c.queue = workqueue.NewTypedRateLimitingQueue(workqueue.NewTypedItemExponentialFailureRateLimiter[string](10*time.Millisecond, 5*time.Second))
	defer c.queue.ShutDown()
	c.background = newSpawner(ctx, &running)
	c.watchPods = sync.OnceFunc(func() { running.Go(func() { cancel(subscribe(ctx, podtable.Rows(c.kube.pods.Informer()), c.onPod)) }) })
	m.leader.Store(c)
	defer m.leader.Store(nil)
	running.Go(func() { cancel(subscribe(ctx, c.kube.nodes.Informer(), c.onNode)) })
	for range workers {
		running.Go(func() { cancel(c.work(ctx)) })
	}
	ready()
	delay.Repeat(ctx, sweepInterval, c.sweep)
	return context.Cause(ctx)
}

// subscribe calls handle for every existing, new and changed object until ctx ends.
func subscribe(ctx context.Context, informer cache.SharedInformer, handle func(any)) error {
	registration, err := listen.Add(ctx, informer, cache.ResourceEventHandlerFuncs{AddFunc: handle, UpdateFunc: func(_, object any) { handle(object) }})
	if err != nil {
		return err
	}
	<-ctx.Done()
	// An informer blocks this call while it processes a list, which the end of a term must not wait for.
	go func() { _ = informer.RemoveEventHandler(registration) }() // It fails only for another informer's registration.
	return nil
}

func (c *controller) onNode(object any) {
	if node, ok := object.(*corev1.Node); ok {
		c.queue.Add(node.Name)
	}
}

func (c *controller) onPod(object any) {
	if pod, ok := object.(*podtable.Row); ok && c.leases.get(pod.NodeName).Lease.State == fencing.Fenced {
		c.queue.Add(pod.NodeName)
	}
}

func (c *controller) enqueueAll() {
	for _, name := range c.kube.nodes.Informer().GetStore().ListKeys() {
		c.queue.Add(name)
	}
}

// sweep finds the silent nodes that no witness has reported, and the records that may be obsolete.
func (c *controller) sweep() {
	suspects := 0
	for _, name := range c.leases.names() {
		node, err := c.kube.nodes.Lister().Get(name)
		if err != nil {
			c.queue.Add(name)
			continue
		}
		n := c.leaseOf(node)
		_, checking := c.incidents.Load(name)
		if checking || !n.overdue() && kubenode.ReadyCondition(node).Status != corev1.ConditionUnknown {
			continue
		}
		if n.Lease.Revocable() && !autoscaling.Suspended(node) && suspects < maxSuspectsPerSweep {
			suspects++
			c.suspects.add(name)
		}
		c.queue.Add(name)
	}
}

// work processes the queue until it is shut down. It returns a panic as an error, which restarts the leader's task.
func (c *controller) work(ctx context.Context) (err error) {
	defer func() {
		if v := recover(); v != nil {
			err = fmt.Errorf("panic: %v\n%s", v, debug.Stack())
		}
	}()
	for {
		name, shutDown := c.queue.Get()
		if shutDown || ctx.Err() != nil {
			return nil
		}
		if err := c.reconcile(ctx, name); err == nil {
			c.queue.Forget(name)
		} else if ctx.Err() == nil {
			if !errors.Is(err, records.ErrChanged) && !apierrors.IsConflict(err) {
				c.cfg.Log.Warn("cannot reconcile the fencing state of a node; retrying", "node", name, "error", err)
			}
			c.queue.AddRateLimited(name)
		}
		c.queue.Done(name)
	}
}

func (c *controller) reconcile(ctx context.Context, name string) error {
	ctx, cancel := context.WithTimeout(ctx, reconcileTimeout)
	defer cancel()
	stored := c.leases.get(name)
	node, err := c.nodeFor(ctx, name, stored)
	if apierrors.IsNotFound(err) {
		c.incidents.Delete(name)
		return c.deleteRecord(ctx, stored)
	}
	current, _, settingsErr := c.leases.settings()
	if err = errors.Join(err, settingsErr, stored.err); err != nil {
		return err
	}
	n := c.leaseOf(node)
	if n.version != stored.version {
		return records.ErrChanged
	}
	_, checking := c.incidents.Load(name)
	suspected := c.suspects.take(name) || checking || n.Obstacle != ""
	paused := c.checkPaused()
	switch {
	case n.Lease.State == fencing.Fenced:
		return c.evacuate(ctx, n, &c.incidentOf(n).evacuation)
	case n.Lease.IsRevoked():
		err = c.completeProof(ctx, n, &c.incidentOf(n).proof)
	case suspected && current.allowsRevoking(n.record) && !autoscaling.Suspended(node) && !paused:
		err = c.checkSuspect(ctx, n, current, &c.incidentOf(n).proof)
	default:
		c.incidents.Delete(name)
		if n.Lease.ID == "" || !current.Enabled && !n.Lease.IsArmed() && n.overdue() {
			err = c.deleteRecord(ctx, n.entry)
		}
	}
	return errors.Join(err, c.updateNode(ctx, node))
}

func (c *controller) incidentOf(n nodeLease) *incident {
	stored, _ := c.incidents.Load(n.node.Name)
	i, ok := stored.(*incident)
	if !ok || i.renewal != n.renewal() {
		i = &incident{renewal: n.renewal()}
		c.incidents.Store(n.node.Name, i)
	}
	return i
}

// nodeEvent records an Event with the node's name as its UID, which is how kubectl describe finds it.
func (c *controller) nodeEvent(node, eventType, reason, message string) {
	c.recorder.Event(&corev1.ObjectReference{APIVersion: "v1", Kind: "Node", Name: node, UID: types.UID(node)}, eventType, reason, message)
}
