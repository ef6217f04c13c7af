package objects

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path"
	"sort"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apiserver/pkg/registry/rest"
	"k8s.io/apiserver/pkg/storage"
	"k8s.io/apiserver/pkg/storage/value"

	"github.com/tripod-cluster/tripod/store"
)

// Source holds the dependencies that all resources of a process share.
type Source struct {
	Store *store.Store
	// Fresh blocks until Store has every write that was acknowledged before the call. Its error is returned to the
	// client.
	Fresh func(context.Context) error
	// Led returns a context that ends when this peer has had no leader for so long that clients should use another
	// peer.
	Led func() context.Context
	// Watchable returns a context that ends when this peer may be partitioned from a working cluster. Unlike Led, it
	// only ends watches. It may be nil.
	Watchable func() context.Context
	Budget    *Budget
	// Schemes convert objects to the versions of the API. Custom resources need none.
	Schemes []*runtime.Scheme
}

// Config describes a resource, as upstream's registry does.
type Config struct {
	Source
	// Storage is upstream's etcd3 storage of the resource. The prefixes, codec and transformer below must match it.
	Storage                storage.Interface
	Prefix, ResourcePrefix string
	Codec                  runtime.Codec
	Transformer            value.Transformer

	Name  schema.GroupResource
	New   func() runtime.Object
	Attrs storage.AttrFunc
	// Triggers holds at most one field to index because many clients select by it, such as a pod's spec.nodeName.
	Triggers storage.IndexerFuncs
	// Defined, if not nil, returns the revision of the resource's CRD, or 0 if there is none. Clients that read objects
	// under another revision have to relist, because defaulting and conversion may have changed the objects.
	Defined func() int64
	// StopsOnRedefinition says that Stop is called when the definition changes. Its revision can be the same then as in New,
	// because upstream builds the storage from a cached definition that may be older than the store's.
	StopsOnRedefinition bool
	// Decorated means that the registry modifies objects after reading them, so it needs decoded objects rather than
	// bytes.
	Decorated bool
	// NeedsDecorator, if not nil, limits Decorated to the objects for which it returns true.
	NeedsDecorator func(runtime.Object) bool
	// Table lets tables be sent row by row. It returns a table convertor like the registry's, which must turn each object into
	// one row that does not depend on the rest of the list. The function and its result may be nil.
	Table func() rest.TableConvertor
}

// Resource is the storage of one resource of the API, with lists and watches from memory.
type Resource struct {
	storage.Interface
	c                  Config
	storePrefix        string // prefix that turns a registry key into a store key
	resourceKeyPrefix  string // prefix of this resource's store keys, with a trailing slash
	indexField         string // empty if there is no index
	indexerFunc        storage.IndexerFunc
	initialCRDRevision int64 // the CRD's revision when New was called
	// oldestResumableRev is the oldest revision from which a watch may resume under the current CRD.
	oldestResumableRev int64
	metrics            cacheMetrics
	exampleObject      runtime.Object
	scheme             *runtime.Scheme // the scheme that knows the resource's type, or nil
	kind               string          // empty if scheme is nil
	// verifiedEncoders maps the identifier of each encoder whose output matched the stored bytes to its API version.
	verifiedEncoders sync.Map
	eventEncoders    sync.Map // of *eventEncoder, by name
	// lastAPIVersion lets verified versions share the string of their API version.
	lastAPIVersion atomic.Pointer[string]
	podDefaults    *podDefaultsChecker // nil unless the resource is pods
	// unchangedShapes holds the shapes of the custom resources that decoding is known to leave as they are.
	unchangedShapes hashSet
	pageEnds        pageEnds
	pacer           fanOutPacer
	// rebuilds is positive while mu is held to load the resource or to build its index.
	rebuilds atomic.Int32

	ctx   context.Context // ends with Stop
	stop  context.CancelFunc
	ready *store.ReadyList
	done  chan struct{}

	mu              sync.Mutex
	storeWatcher    *store.Watcher // nil if the fields below have to be loaded
	restoreCount    atomic.Uint64  // the store's restore count at the last load
	rev             int64          // the last revision that was applied here
	lastWriteRev    int64          // no later revision up to rev has changed the resource
	currentByKey    map[string]*version
	totalValueBytes int64 // total size of the current values, in bytes
	history         []*change
	historyStartRev int64 // history has all changes after this revision
	// versionsByIndexValue holds the current versions by the value of indexField. It is nil until a client selects by that field,
	// because maintaining it reads every write.
	versionsByIndexValue map[string]map[*version]struct{}
	// watchersByKey holds the watchers of a key or prefix, and watchersByIndexValue the watchers of one value of indexField.
	watchersByKey, watchersByIndexValue map[string]map[*watcher]struct{}
}

// change is one write. after is nil for a deletion, before is nil for a creation, and both are nil for a bookmark.
type change struct {
	rev           int64
	after, before *version

	once    sync.Once
	deleted *version // before with rev as its resource version, for DELETED events
}

// key returns the key that was written.
func (c *change) key() string {
	if c.after != nil {
		return c.after.stored.Key()
	}
	return c.before.stored.Key()
}

// New returns a Resource that follows the store until Stop is called.
func New(c Config) (*Resource, error) {
	if len(c.Triggers) > 1 {
		return nil, fmt.Errorf("%s has %d watch trigger fields, but only one is supported", c.Name, len(c.Triggers))
	}
	r := &Resource{
		Interface: c.Storage, c: c, storePrefix: strings.TrimSuffix(path.Join("/", c.Prefix), "/"), metrics: newCacheMetrics(c.Name),
		exampleObject: c.New(), ready: store.NewReadyList(), done: make(chan struct{}),
		watchersByKey: map[string]map[*watcher]struct{}{}, watchersByIndexValue: map[string]map[*watcher]struct{}{},
	}
	r.initialCRDRevision = r.crdRevision()
	// The previous definition is served for a moment after a change, on any peer, so a client can hold objects of that
	// definition at a later revision. Like upstream's watch cache, refuse every revision from before this storage was built.
	// That is unnecessary once the change has been compacted, and would only make clients list again after each failover.
	if r.oldestResumableRev = r.initialCRDRevision; r.initialCRDRevision > c.Store.CompactRevision() && r.initialCRDRevision > 0 {
		r.oldestResumableRev = max(r.initialCRDRevision, c.Store.Revision())
	}
	r.resourceKeyPrefix = r.storePrefix + strings.TrimSuffix(c.ResourcePrefix, "/") + "/"
	for field, trigger := range c.Triggers {
		r.indexField, r.indexerFunc = field, trigger
	}
	for _, s := range c.Schemes {
		if kinds, _, err := s.ObjectKinds(r.exampleObject); err == nil && r.scheme == nil {
			r.scheme, r.kind = s, kinds[0].Kind
			if kinds[0].GroupKind() == (schema.GroupKind{Kind: "Pod"}) && r.indexField == nodeNameSelector {
				r.podDefaults = newPodDefaultsChecker(s)
			}
		}
	}
	r.ctx, r.stop = context.WithCancel(context.Background())
	go r.dispatchLoop()
	return r, nil
}

// Stop ends all watches.
func (r *Resource) Stop() {
	r.stop()
	<-r.done
}

// storeKey converts a registry key to a store key.
func (r *Resource) storeKey(key string, recursive bool) (string, error) {
	key, err := storage.PrepareKey(r.c.ResourcePrefix, key, recursive)
	return r.storePrefix + key, err
}

// dispatchLoop dispatches changes to the watchers as the store applies them.
func (r *Resource) dispatchLoop() {
	defer close(r.done)
	var spare []*store.Watcher
	for {
		spare = r.ready.Take(spare)
		r.mu.Lock()
		err := r.catchUpWithStore()
		r.mu.Unlock()
		var retry <-chan time.Time
		if err != nil && !errors.Is(err, errStopped) {
			slog.Warn("the API server cannot read a resource from the store; retrying", "resource", r.c.Name, "err", err)
			retry = time.After(5 * time.Second)
		}
		select {
		case <-r.ready.Wake():
		case <-retry:
		case <-r.ctx.Done():
			r.mu.Lock()
			defer r.mu.Unlock()
			r.unloadCache()
			// Upstream keeps serving an old CRD for a while, so clients may hold revisions from after the change. Make
			// them relist.
			if now := r.crdRevision(); now > r.initialCRDRevision || now > 0 && r.c.StopsOnRedefinition {
				r.endAllWatches(revisionExpiredError(r.initialCRDRevision, now))
			}
			r.endAllWatches(nil)
			return
		}
	}
}

func (r *Resource) watchContext() context.Context {
	if r.c.Watchable == nil {
		return context.Background()
	}
	return r.c.Watchable()
}

func (r *Resource) crdRevision() int64 {
	if r.c.Defined == nil {
		return 0
	}
	return r.c.Defined()
}

var errStopped = errors.New("the resource is no longer served")

// catchUpWithStore catches up with the writes that the store has applied. The caller holds mu.
func (r *Resource) catchUpWithStore() error {
	if r.ctx.Err() != nil {
		return errStopped
	}
	for {
		// After a snapshot restore, the old versions would keep a second copy of the data alive, so reload.
		if r.storeWatcher == nil || r.restoreCount.Load() != r.c.Store.Restores() {
			if err := r.loadFromStore(); err != nil {
				r.metrics.failed.Inc()
				r.endAllWatches(nil)
				return err
			}
		}
		if err := r.applyPendingChanges(true); err == nil {
			r.trimCompactedHistory()
			return nil
		}
		r.unloadCache()
	}
}

// applyPendingChanges applies the source's pending changes. If notify is true, it also dispatches them to the watchers.
func (r *Resource) applyPendingChanges(notify bool) error {
	until := r.c.Store.Revision() // a fixed target, so that continuous writes cannot block a reader
	for r.rev < until {
		writes, reached, err := r.storeWatcher.NextVersions(until)
		if err != nil {
			return err
		}
		for _, e := range writes {
			if c := r.applyStoreEvent(e); c != nil && notify {
				r.dispatch(c)
			}
		}
		if r.rev = reached; len(writes) == 0 {
			break
		}
		r.metrics.recordEvents(len(writes), r.rev, len(r.history))
	}
	return nil
}

func (r *Resource) unloadCache() {
	if r.storeWatcher != nil {
		r.storeWatcher.Close()
	}
	for _, v := range r.currentByKey {
		r.c.Budget.release(v)
	}
	r.storeWatcher, r.currentByKey, r.totalValueBytes, r.history, r.versionsByIndexValue = nil, nil, 0, nil, nil
}

// loadFromStore reads the resource from the store's oldest revision on, so that any watch from another peer can resume here.
func (r *Resource) loadFromStore() error {
	r.rebuilds.Add(1)
	defer r.rebuilds.Add(-1)
	began, dispatched, lastDispatchedWrite := time.Now(), r.rev, r.lastWriteRev
	for {
		r.unloadCache()
		r.restoreCount.Store(r.c.Store.Restores())
		r.historyStartRev = max(r.c.Store.CompactRevision(), 1)
		key, end := []byte(r.resourceKeyPrefix), []byte(clientv3.GetPrefixRangeEnd(r.resourceKeyPrefix))
		var all []*store.Version
		err := r.c.Store.Scan(key, end, r.historyStartRev, func(s *store.Version) bool {
			all = append(all, s)
			return true
		})
		if err != nil && (r.historyStartRev < r.c.Store.CompactRevision() || r.restoreCount.Load() != r.c.Store.Restores()) {
			continue
		}
		if err != nil {
			return fmt.Errorf("read %s: %w", r.resourceKeyPrefix, err)
		}
		r.rev, r.lastWriteRev, r.currentByKey = r.historyStartRev, r.historyStartRev, make(map[string]*version, len(all))
		for _, s := range all {
			r.currentByKey[s.Key()] = newVersion(s)
			r.totalValueBytes += int64(s.ValueLen())
		}
		if r.storeWatcher, err = r.c.Store.Watch(store.WatchOptions{Key: key, RangeEnd: end, StartRevision: r.historyStartRev + 1, Ready: r.ready}); err != nil {
			return fmt.Errorf("watch %s: %w", r.resourceKeyPrefix, err)
		}
		if r.applyPendingChanges(false) == nil {
			break
		}
	}
	r.metrics.recordLoad(time.Since(began), r.rev)
	if dispatched < r.historyStartRev || dispatched > r.rev {
		r.endAllWatches(revisionExpiredError(dispatched, r.historyStartRev))
		return nil
	}
	if len(r.history) == 0 {
		r.lastWriteRev = lastDispatchedWrite // The watches continue, so their clients learn of no later revision.
	}
	if len(r.watchersByIndexValue) > 0 {
		if err := r.buildIndex(); err != nil {
			r.dropIndex(err)
		}
	}
	for _, c := range r.changesSince(dispatched) {
		r.dispatch(c)
	}
	return nil
}

// applyStoreEvent applies a store event and appends it to the history.
func (r *Resource) applyStoreEvent(e *store.Version) *change {
	key := e.Key()
	c := &change{rev: e.ModRevision(), before: r.currentByKey[key]}
	if c.before != nil {
		delete(r.currentByKey, key) // the map key also points into the old version's bytes
		r.totalValueBytes -= int64(c.before.stored.ValueLen())
		r.c.Budget.release(c.before)
	}
	if !e.Deleted() {
		c.after = newVersion(e)
		r.currentByKey[key] = c.after
		r.totalValueBytes += int64(e.ValueLen())
	} else if c.before == nil {
		return nil
	}
	r.history, r.lastWriteRev = append(r.history, c), c.rev
	if r.versionsByIndexValue != nil {
		if err := r.reindex(c.before, c.after); err != nil {
			r.dropIndex(err)
		}
	}
	return c
}

// changesSince returns the changes after a revision. The slice is shared and immutable.
func (r *Resource) changesSince(rev int64) []*change {
	n := len(r.history)
	return r.history[sort.Search(n, func(i int) bool { return r.history[i].rev > rev }):n:n]
}

// trimCompactedHistory drops the history that the store has compacted.
func (r *Resource) trimCompactedHistory() {
	compacted := r.c.Store.CompactRevision()
	if len(r.history) == 0 || r.history[0].rev > compacted {
		return
	}
	rest := r.changesSince(compacted)
	r.historyStartRev = r.history[len(r.history)-len(rest)-1].rev
	r.history = append([]*change(nil), rest...)
}

// Stats returns the number of objects and their mean size, which API Priority and Fairness uses to estimate the cost of
// a list.
func (r *Resource) Stats(context.Context) (storage.Stats, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if err := r.catchUpWithStore(); err != nil {
		return storage.Stats{}, err
	}
	n := int64(len(r.currentByKey))
	return storage.Stats{ObjectCount: n, EstimatedAverageObjectSizeBytes: r.totalValueBytes / max(n, 1)}, nil
}
