package warmcache

import (
	"slices"
	"sync"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/tools/cache"
)

// broadcaster is a permanent handler of an informer, and passes its events to subscriptions.
//
// Handlers are not added to the informer itself, because it stops processing events while it replays its objects to a new
// handler, keeps a buffer of that size for each one, and does not tell how far a handler has come.
type broadcaster struct {
	informer     cache.SharedIndexInformer
	registration cache.ResourceEventHandlerRegistration

	mu sync.Mutex
	// objects is the state after the last broadcast event, by namespace and name. The informer's store can be ahead of it.
	objects       map[string]map[string]metav1.Object
	count         int
	checksum      uint64 // the sum of the objects' addressHash
	subscriptions []*subscription
}

func newBroadcaster(informer cache.SharedIndexInformer) *broadcaster {
	return &broadcaster{informer: informer, objects: map[string]map[string]metav1.Object{}}
}

// OnAdd implements cache.ResourceEventHandler.
func (b *broadcaster) OnAdd(object any, initial bool) {
	b.broadcast(object, event{after: object, initial: initial})
}

// OnUpdate implements cache.ResourceEventHandler. It drops the events of a periodic resync.
func (b *broadcaster) OnUpdate(before, after any) {
	if before != after {
		b.broadcast(after, event{before: before, after: after})
	}
}

// OnDelete implements cache.ResourceEventHandler.
func (b *broadcaster) OnDelete(object any) {
	e := event{before: object}
	if tombstone, ok := object.(cache.DeletedFinalStateUnknown); ok {
		object = tombstone.Obj
	}
	b.broadcast(object, e)
}

func (b *broadcaster) broadcast(item any, e event) {
	object := item.(metav1.Object)
	b.mu.Lock()
	defer b.mu.Unlock()
	byName := b.objects[object.GetNamespace()]
	if byName == nil {
		byName = map[string]metav1.Object{}
		b.objects[object.GetNamespace()] = byName
	}
	b.count -= len(byName)
	if previous := byName[object.GetName()]; previous != nil {
		b.checksum -= addressHash(previous)
	}
	if e.after != nil {
		b.checksum += addressHash(object)
		byName[object.GetName()] = object
	} else if delete(byName, object.GetName()); len(byName) == 0 {
		delete(b.objects, object.GetNamespace())
	}
	b.count += len(byName)
	for _, s := range b.subscriptions {
		s.enqueue(e)
	}
}

// subscribe returns the current objects, and queues all later events for s.
func (b *broadcaster) subscribe(s *subscription) []metav1.Object {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.subscriptions = append(b.subscriptions, s)
	current := make([]metav1.Object, 0, b.count)
	for _, byName := range b.objects {
		for _, object := range byName {
			current = append(current, object)
		}
	}
	return current
}

func (b *broadcaster) unsubscribe(s *subscription) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.subscriptions = slices.DeleteFunc(b.subscriptions, func(other *subscription) bool { return other == s })
}
