package warmcache

import (
	"context"
	"slices"
	"strconv"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/tools/cache"
)

const maxPollInterval = 50 * time.Millisecond

// awaitRevision waits until the informer's store and the broadcast state reflect every write up to the revision. It
// returns false if ctx ends first.
//
// The revisions of the events cannot prove that, because a list delivers its objects in any order and has no revision for
// a deletion. The two states are compared instead.
func (b *broadcaster) awaitRevision(ctx context.Context, revision int64) bool {
	if !pollUntil(ctx, func() bool {
		return b.registration.HasSynced() && parseRevision(b.informer.GetStore().LastStoreSyncResourceVersion()) >= revision
	}) {
		return false
	}
	pending := b.differences()
	return pollUntil(ctx, func() bool {
		pending = slices.DeleteFunc(pending, func(name cache.ObjectName) bool { return b.reached(name, revision) })
		return len(pending) == 0
	})
}

// differences returns the objects whose state in the informer's store has not been broadcast yet.
func (b *broadcaster) differences() (names []cache.ObjectName) {
	b.mu.Lock()
	defer b.mu.Unlock()
	store, inBoth := b.informer.GetStore(), make(map[string]int, len(b.objects))
	for _, item := range store.List() {
		stored := item.(metav1.Object)
		sent := b.objects[stored.GetNamespace()][stored.GetName()]
		if sent != nil {
			inBoth[stored.GetNamespace()]++
		}
		if sent == nil || sent.GetResourceVersion() != stored.GetResourceVersion() {
			names = append(names, cache.MetaObjectToName(stored))
		}
	}
	for namespace, byName := range b.objects {
		if len(byName) == inBoth[namespace] {
			continue
		}
		for name := range byName { // At least one of them has been deleted.
			names = append(names, cache.NewObjectName(namespace, name))
		}
	}
	return names
}

// reached reports whether the broadcast state of an object is as recent as the revision, which the store has reached.
func (b *broadcaster) reached(name cache.ObjectName, revision int64) bool {
	b.mu.Lock()
	sent := b.objects[name.Namespace][name.Name]
	b.mu.Unlock()
	stored, exists, _ := b.informer.GetStore().GetByKey(name.String()) // Reading a cache cannot fail.
	if sent == nil {
		return !exists
	}
	return parseRevision(sent.GetResourceVersion()) > revision || exists && sent.GetResourceVersion() == stored.(metav1.Object).GetResourceVersion()
}

// parseRevision returns the store revision of a resource version, or 0 for an empty one.
func parseRevision(resourceVersion string) int64 {
	revision, _ := strconv.ParseInt(resourceVersion, 10, 64)
	return revision
}

func pollUntil(ctx context.Context, done func() bool) bool {
	for interval := time.Millisecond; !done(); interval = min(2*interval, maxPollInterval) {
		select {
		case <-ctx.Done():
			return false
		case <-time.After(interval):
		}
	}
	return true
}
