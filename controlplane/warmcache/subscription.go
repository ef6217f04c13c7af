package warmcache

import (
	"context"
	"runtime"
	"sync"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/tools/cache"
)

// event is an addition if before is nil, a deletion if after is nil, and otherwise an update.
type event struct {
	before, after any
	initial       bool
}

// syncState implements cache.DoneChecker.
type syncState struct {
	name string
	done chan struct{}
}

func (s syncState) Name() string          { return s.name }
func (s syncState) Done() <-chan struct{} { return s.done }

// subscription is the event queue of one handler, and its cache.ResourceEventHandlerRegistration.
type subscription struct {
	handler cache.ResourceEventHandler
	synced  syncState
	cancel  context.CancelFunc
	wake    chan struct{}

	mu    sync.Mutex
	queue []event
}

func (s *subscription) HasSynced() bool                     { return cache.IsDone(s.synced) }
func (s *subscription) HasSyncedChecker() cache.DoneChecker { return s.synced }

func (s *subscription) enqueue(e event) {
	s.mu.Lock()
	s.queue = append(s.queue, e)
	s.mu.Unlock()
	select {
	case s.wake <- struct{}{}:
	default:
	}
}

// replay passes the objects that existed before the subscription to the handler.
func (s *subscription) replay(ctx context.Context, objects []metav1.Object) {
	for i, object := range objects {
		if ctx.Err() != nil {
			return
		}
		s.handler.OnAdd(object, true)
		if i%1024 == 1023 {
			runtime.Gosched() // Many handlers replay at the start of a term, and must not delay the first bindings.
		}
	}
}

// run delivers events until ctx ends. The subscription has synced when the handler has processed all events that were
// queued before fresh was closed.
func (s *subscription) run(ctx context.Context, fresh <-chan struct{}) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-s.wake:
			s.deliverQueued(ctx)
		case <-fresh:
			fresh = nil
			if s.deliverQueued(ctx); ctx.Err() == nil {
				close(s.synced.done)
			}
		}
	}
}

func (s *subscription) deliverQueued(ctx context.Context) {
	s.mu.Lock()
	batch := s.queue
	s.queue = nil
	s.mu.Unlock()
	for _, e := range batch {
		switch {
		case ctx.Err() != nil:
			return
		case e.before == nil:
			s.handler.OnAdd(e.after, e.initial)
		case e.after == nil:
			s.handler.OnDelete(e.before)
		default:
			s.handler.OnUpdate(e.before, e.after)
		}
	}
}
