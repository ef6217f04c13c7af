package warmcache

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/informers"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/tools/cache"
)

// View is the informer factory of one leadership term.
type View struct {
	informers.SharedInformerFactory
	ctx    context.Context
	fail   func(error)
	config Config
	warm   map[schema.GroupVersionResource]*termInformer
	opened atomic.Bool
	// startRequested is set by Start. Before that, callers may still be configuring their informers.
	startRequested atomic.Bool
}

// NewView returns a View that works until ctx ends. If a handler panics, the View calls fail, which must cancel ctx.
func (s *Set) NewView(ctx context.Context, fail func(error)) *View {
	v := &View{SharedInformerFactory: s.config.NewFactory(), ctx: ctx, fail: fail, config: s.config, warm: map[schema.GroupVersionResource]*termInformer{}}
	for _, r := range s.resources {
		informer := &termInformer{SharedIndexInformer: r.events.informer, view: v, events: r.events, hasRows: r.hasRows, fresh: syncState{r.name.Resource, make(chan struct{})}}
		v.warm[r.name] = informer
		v.InformerFor(r.example, func(kubernetes.Interface, time.Duration) cache.SharedIndexInformer { return informer.presented() })
	}
	return v
}

// Open begins the term, and may be called once. It does not wait for the caches. Each resource syncs independently, so
// that one that cannot be read blocks only its own readers.
func (v *View) Open() error {
	if err := v.config.ReadIndex(v.ctx); err != nil {
		return fmt.Errorf("wait for the writes of earlier leaders: %w", err)
	}
	for name, informer := range v.warm {
		revision, err := v.config.LastWrite(name.GroupResource())
		if err != nil {
			return fmt.Errorf("read the revision of %s: %w", name.Resource, err)
		}
		go func() {
			if informer.events.awaitRevision(v.ctx, revision) {
				close(informer.fresh.done)
			}
		}()
	}
	v.opened.Store(true)
	v.startIfDue()
	return nil
}

// AwaitFresh waits until all long-lived informers have synced or ctx ends. It returns the resources that have not synced.
func (v *View) AwaitFresh(ctx context.Context) (stale []string) {
	for _, informer := range v.warm {
		if !cache.WaitFor(ctx, "", informer.fresh) {
			stale = append(stale, informer.fresh.name)
		}
	}
	slices.Sort(stale)
	return stale
}

// Count returns the number of objects in a long-lived informer, or 0 if the resource has none.
func (v *View) Count(name schema.GroupVersionResource) int {
	informer := v.warm[name]
	if informer == nil {
		return 0
	}
	if !informer.events.registration.HasSynced() { // The broadcaster has received only some of the objects.
		return len(informer.GetStore().ListKeys())
	}
	informer.events.mu.Lock()
	defer informer.events.mu.Unlock()
	return informer.events.count
}

// Start starts the term's own informers, but not before Open. They stop with the View.
func (v *View) Start(<-chan struct{}) {
	v.startRequested.Store(true)
	v.startIfDue()
}

// StartWithContext is the same as Start.
func (v *View) StartWithContext(context.Context) { v.Start(nil) }

func (v *View) startIfDue() {
	if v.opened.Load() && v.startRequested.Load() {
		v.SharedInformerFactory.StartWithContext(v.ctx)
	}
}

// WarmInformer returns the long-lived informer of a resource, or nil if there is none.
func (v *View) WarmInformer(name schema.GroupVersionResource) cache.SharedIndexInformer {
	if informer := v.warm[name]; informer != nil {
		return informer.presented()
	}
	return nil
}
