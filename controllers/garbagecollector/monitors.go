package garbagecollector

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/discovery"
	"k8s.io/client-go/metadata"
	"k8s.io/client-go/metadata/metadatainformer"
	"k8s.io/client-go/tools/cache"

	"github.com/tripod-cluster/tripod/controllers/runtime"
	"github.com/tripod-cluster/tripod/internal/kube/podtable"
)

const (
	// rediscovery is how often discovery is asked without a reason; debounce is
	// how long after a reason, for CRDs come in crowds.
	rediscovery = 30 * time.Second
	debounce    = 500 * time.Millisecond
	// syncTimeout is how long a resource that cannot be listed delays the collection of the others, as upstream.
	syncTimeout = 30 * time.Second
	// finalizerSyncTimeout applies to orphan and foreground deletions. It is longer, because a dependent that is not
	// listed in time is deleted instead of orphaned.
	finalizerSyncTimeout = 2 * time.Minute
)

// warmInformers is an informer factory that already caches some resources, which then need no metadata watch.
type warmInformers interface {
	// WarmInformer returns the running informer of a resource, or nil.
	WarmInformer(schema.GroupVersionResource) cache.SharedIndexInformer
}

// monitors watch every collectable resource and feed the graph.
type monitors struct {
	client    metadata.Interface
	discovery discovery.DiscoveryInterface
	warm      warmInformers     // may be nil
	inventory runtime.Inventory // may be nil
	graph     *graph
	enqueue   func([]job)
	log       *slog.Logger
	wake      chan struct{}
	wg        sync.WaitGroup

	mu    sync.Mutex
	kinds kinds
	all   map[schema.GroupVersionResource]*monitor
	// postponed has the resources that are not in all because they have no objects.
	postponed map[schema.GroupVersionResource]*postponedWatch
}

type monitor struct {
	// synced tells that the graph holds the first list, not only the cache.
	synced  cache.InformerSynced
	cancel  context.CancelFunc
	started time.Time
	warned  bool
	kind    string
	// wasPostponed marks a monitor that started for the first object of its resource. It delays only the related objects.
	wasPostponed bool
}

func newMonitors(c metadata.Interface, d discovery.DiscoveryInterface, g *graph, enqueue func([]job), log *slog.Logger) *monitors {
	return &monitors{
		client: c, discovery: d, graph: g, enqueue: enqueue, log: log,
		wake:      make(chan struct{}, 1),
		all:       map[schema.GroupVersionResource]*monitor{},
		postponed: map[schema.GroupVersionResource]*postponedWatch{},
	}
}

// run follows discovery until ctx ends, and returns when all watches have ended.
func (m *monitors) run(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer m.wg.Wait()
	defer cancel()
	for {
		next := rediscovery
		if err := m.follow(ctx); err != nil {
			m.log.Warn("discovery failed; still watching the previously discovered resources", "err", err)
			next = 2 * time.Second
		}
		timer := time.NewTimer(next)
		select {
		case <-ctx.Done():
			timer.Stop()
			return nil
		case <-timer.C:
		case <-m.wake:
			timer.Stop()
			select {
			case <-ctx.Done():
				return nil
			case <-time.After(debounce):
			}
		}
	}
}

// rediscover asks for a look at discovery soon.
func (m *monitors) rediscover() {
	select {
	case m.wake <- struct{}{}:
	default:
	}
}

// follow starts and ends watches as discovery says.
func (m *monitors) follow(ctx context.Context) error {
	k, err := discover(m.discovery)
	if err != nil {
		return err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	for gv := range k.failed {
		// What cannot be discovered now is not gone: keep what was known of it.
		for kind, r := range m.kinds.byKind {
			if kind.GroupVersion() == gv {
				k.byKind[kind] = r
			}
		}
		for name, r := range m.kinds.watched {
			if name.GroupVersion() == gv {
				k.watched[name] = r
			}
		}
	}
	m.kinds = k
	for name, r := range k.watched {
		if m.all[name] == nil {
			if err := m.startOrPostpone(ctx, r); err != nil {
				return err
			}
		}
	}
	for name := range m.postponed {
		if _, ok := k.watched[name]; !ok {
			m.stopWaiting(name)
		}
	}
	for name, mon := range m.all {
		if _, ok := k.watched[name]; !ok {
			mon.cancel()
			delete(m.all, name)
			m.graph.drop(name)
			m.log.Info("stopped watching a resource", "resource", name.String())
		}
	}
	return nil
}

// informerFor returns a running informer of the resource. If it has to start one, that runs until ctx ends.
func (m *monitors) informerFor(ctx context.Context, r resource) (cache.SharedIndexInformer, error) {
	if m.warm != nil {
		if informer := m.warm.WarmInformer(r.name); informer != nil {
			informer, _ = podtable.Unwrap(informer) // The rows of pods have all the metadata that the graph needs.
			return informer, nil
		}
	}
	informer := metadatainformer.NewFilteredMetadataInformer(m.client, r.name, metav1.NamespaceAll, 0, cache.Indexers{}, nil).Informer()
	if err := informer.SetTransform(trim); err != nil {
		return nil, err
	}
	m.wg.Go(func() { informer.RunWithContext(ctx) })
	return informer, nil
}

// put updates the graph. It does not queue an object whose owners all exist, because an owner's deletion will.
func (m *monitors) put(o object) {
	m.enqueue(slices.DeleteFunc(m.graph.put(o), func(j job) bool { return j.uid == o.uid && !o.deleting && m.graph.allAlive(o) }))
}

func (m *monitors) start(ctx context.Context, r resource) error {
	ctx, cancel := context.WithCancel(ctx)
	informer, err := m.informerFor(ctx, r)
	if err != nil {
		cancel()
		return fmt.Errorf("watch %s: %w", r.name, err)
	}
	put := func(o any) {
		if meta, ok := o.(metav1.Object); ok && ctx.Err() == nil {
			m.put(observed(meta, &r))
		}
	}
	schemaChange := func() {
		if g := r.name.Group; g == "apiextensions.k8s.io" || g == "apiregistration.k8s.io" {
			m.rediscover()
		}
	}
	registration, err := informer.AddEventHandler(cache.ResourceEventHandlerFuncs{
		AddFunc: func(o any) { put(o); schemaChange() },
		UpdateFunc: func(old, o any) {
			// After a relist, an object that was replaced under its name arrives as one update.
			before, ok1 := old.(metav1.Object)
			after, ok2 := o.(metav1.Object)
			if ok1 && ok2 && before.GetUID() != after.GetUID() && ctx.Err() == nil {
				m.enqueue(m.graph.remove(before.GetUID()))
			}
			put(o)
			schemaChange()
		},
		DeleteFunc: func(o any) {
			if t, ok := o.(cache.DeletedFinalStateUnknown); ok {
				o = t.Obj
			}
			if meta, ok := o.(metav1.Object); ok && ctx.Err() == nil {
				m.enqueue(m.graph.remove(meta.GetUID()))
			}
			schemaChange()
		},
	})
	if err != nil {
		cancel()
		return fmt.Errorf("add an event handler for %s: %w", r.name, err)
	}
	m.all[r.name] = &monitor{synced: registration.HasSynced, cancel: cancel, started: time.Now(), kind: r.kind.Kind, wasPostponed: m.postponed[r.name] != nil}
	m.stopWaiting(r.name)
	context.AfterFunc(ctx, func() { _ = informer.RemoveEventHandler(registration) }) // It fails only for another informer's registration.
	return nil
}

// trim drops what the graph has no use for, before it is cached.
func trim(o any) (any, error) {
	if meta, ok := o.(*metav1.PartialObjectMetadata); ok {
		meta.Labels, meta.Annotations, meta.ManagedFields = nil, nil, nil
	}
	return o, nil
}

func observed(meta metav1.Object, r *resource) object {
	deleting := meta.GetDeletionTimestamp() != nil
	return object{
		uid: meta.GetUID(), resource: r, namespace: meta.GetNamespace(), name: meta.GetName(),
		owners:     meta.GetOwnerReferences(),
		deleting:   deleting,
		foreground: deleting && slices.Contains(meta.GetFinalizers(), metav1.FinalizerDeleteDependents),
		orphan:     deleting && slices.Contains(meta.GetFinalizers(), metav1.FinalizerOrphanDependents),
	}
}

// synced reports whether every resource has been listed, or has failed to be for
// longer than timeout.
func (m *monitors) synced(timeout time.Duration, includePostponed bool) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	if len(m.all) == 0 {
		return false
	}
	for name, mon := range m.all {
		if mon.synced() || mon.wasPostponed && !includePostponed {
			continue
		}
		if time.Since(mon.started) < timeout {
			return false
		}
		if !mon.warned {
			mon.warned = true
			m.log.Warn("resource cannot be listed; its objects are not collected until it can", "resource", name.String())
		}
	}
	return true
}

// lookUp returns how the API serves a kind.
func (m *monitors) lookUp(kind schema.GroupVersionKind) (resource, bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	r, ok := m.kinds.byKind[kind]
	return r, ok
}
