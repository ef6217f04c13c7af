package warmcache

import (
	"context"
	"errors"
	"fmt"
	"runtime/debug"
	"time"

	"k8s.io/client-go/tools/cache"

	"github.com/tripod-cluster/tripod/internal/kube/podtable"
)

// termInformer is a long-lived informer as one View presents it. It shares the store and the indexes, but has its own
// handlers and sync state.
type termInformer struct {
	cache.SharedIndexInformer
	view    *View
	events  *broadcaster
	fresh   syncState
	hasRows bool
}

// presented returns the informer with the type of objects that the users of a factory expect.
func (i *termInformer) presented() cache.SharedIndexInformer {
	if i.hasRows {
		return podtable.Pods(i)
	}
	return i
}

// Run and RunWithContext do nothing, because the informer is already running.
func (*termInformer) Run(<-chan struct{})            {}
func (*termInformer) RunWithContext(context.Context) {}

func (*termInformer) SetTransform(cache.TransformFunc) error {
	return errors.New("the transform of a long-lived informer cannot be changed")
}

func (i *termInformer) HasSynced() bool                     { return cache.IsDone(i.fresh) }
func (i *termInformer) HasSyncedChecker() cache.DoneChecker { return i.fresh }

func (i *termInformer) AddEventHandler(handler cache.ResourceEventHandler) (cache.ResourceEventHandlerRegistration, error) {
	ctx, cancel := context.WithCancel(i.view.ctx)
	s := &subscription{handler: handler, cancel: cancel, synced: syncState{i.fresh.name, make(chan struct{})}, wake: make(chan struct{}, 1)}
	go func() {
		defer func() {
			// The scheduler's handlers run on every peer, so a panic would otherwise stop all peers at once.
			if cause := recover(); cause != nil {
				i.view.fail(fmt.Errorf("panic in an event handler of %s: %v\n%s", i.fresh.name, cause, debug.Stack()))
			}
		}()
		existing := i.events.subscribe(s)
		context.AfterFunc(ctx, func() { i.events.unsubscribe(s) }) // The queue of a hung handler must not grow forever.
		s.replay(ctx, existing)
		s.run(ctx, i.fresh.done)
	}()
	return s, nil
}

// AddEventHandlerWithResyncPeriod ignores the period, like any informer that was created without one.
func (i *termInformer) AddEventHandlerWithResyncPeriod(handler cache.ResourceEventHandler, _ time.Duration) (cache.ResourceEventHandlerRegistration, error) {
	return i.AddEventHandler(handler)
}

func (i *termInformer) AddEventHandlerWithOptions(handler cache.ResourceEventHandler, _ cache.HandlerOptions) (cache.ResourceEventHandlerRegistration, error) {
	return i.AddEventHandler(handler)
}

func (*termInformer) RemoveEventHandler(registration cache.ResourceEventHandlerRegistration) error {
	s, ok := registration.(*subscription)
	if !ok {
		return fmt.Errorf("a registration of type %T belongs to another informer", registration)
	}
	s.cancel()
	return nil
}
