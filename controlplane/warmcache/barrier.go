package warmcache

import (
	"context"
	"hash/maphash"
	"slices"
	"strconv"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/tools/cache"
)

const (
	maxPollInterval = 50 * time.Millisecond
	// checksumAttempts allows for an event that is on its way from the store to the broadcaster.
	checksumAttempts = 3
)

var addressSeed = maphash.MakeSeed()

// addressHash hashes the pointer to a cached object. Cached objects are immutable, so it identifies their version too.
func addressHash(object any) uint64 { return maphash.Comparable(addressSeed, object) }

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
	for range checksumAttempts {
		if b.matchesStore() {
			return true
		}
		time.Sleep(time.Millisecond)
	}
	pending := b.differences()
	return pollUntil(ctx, func() bool {
		pending = slices.DeleteFunc(pending, func(name cache.ObjectName) bool { return b.reached(name, revision) })
		return len(pending) == 0
	})
}

// matchesStore reports whether the broadcast state has the very objects of the informer's store. It is much faster than
// differences, because it does not read them.
func (b *broadcaster) matchesStore() bool {
	var checksum uint64
	for _, object := range b.informer.GetStore().List() {
		checksum += addressHash(object)
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	return checksum == b.checksum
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
