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
	"time"
	"unsafe"

	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apiserver/pkg/storage"
	"k8s.io/apiserver/pkg/storage/value"

	"github.com/tripod-cluster/tripod/store"
)

// Source is what all resources of a process share.
type Source struct {
	Store *store.Store
	// Fresh returns when Store holds all that was acknowledged before the call. Its error is for the client.
	Fresh func(context.Context) error
	// Led ends when this peer has been without a leader for so long that clients had better ask another.
	Led func() context.Context
	// Watchable ends when the rest of the cluster may be going on without this peer. Unlike Led, it ends only the watches.
	// It may be nil.
	Watchable func() context.Context
	Budget    *Budget
	// Schemes convert objects to the versions of the API. Custom resources need none.
	Schemes []*runtime.Scheme
}

// Config describes a resource, as upstream's registry does.
type Config struct {
	Source
	// Storage is upstream's etcd3 storage of the resource, which has these prefixes, this codec and this transformer.
	Storage                storage.Interface
	Prefix, ResourcePrefix string
	Codec                  runtime.Codec
	Transformer            value.Transformer

	Name  schema.GroupResource
	New   func() runtime.Object
	Attrs storage.AttrFunc
	// Triggers has the one field, if any, by which many clients select: that of a pod's node.
	Triggers storage.IndexerFuncs
	// Defined, if it is not nil, tells the revision of a custom resource's definition; 0: there is none. Who has seen its objects
	// under another one has to list again, since defaults and conversion may have changed them.
	Defined func() int64
	// StopsOnRedefinition says that Stop is called when the definition changes. Its revision can be the same then as in New,
	// because upstream builds the storage from a cached definition that may be older than the store's.
	StopsOnRedefinition bool
	// Decorated says that the registry changes objects after it has read them, so that it has to be given objects.
	Decorated bool
}

// Resource is the storage of one resource of the API, with lists and watches from memory.
type Resource struct {
	storage.Interface
	c       Config
	base    string // what the store's keys have before the registry's
	root    string // of the store's keys, with a slash at its end
	field   string // by which the index is; empty: there is none
	trigger storage.IndexerFunc
	defined int64 // when this began
	// resumable is the oldest revision from which a watch may resume, as far as the definition is concerned.
	resumable int64
	meters    meters
	example   runtime.Object
	scheme    *runtime.Scheme // that knows its type, or nil
	// envelopes has the API version for each encoder that was seen to give stored bytes, by its identifier.
	envelopes sync.Map
	// apiVersions has one *string for each that versions point to.
	apiVersions sync.Map

	ctx   context.Context // ends with Stop
	stop  context.CancelFunc
	ready *store.ReadyList
	done  chan struct{}

	mu       sync.Mutex
	source   *store.Watcher // nil: what follows has to be loaded
	restores uint64         // of the store, when that was
	rev      int64          // up to which the store was followed
	current  map[string]*version
	size     int64 // of their values
	history  []*change
	oldest   int64 // history has all changes after this revision
	// index has the current versions by the value of field. It is nil until somebody selects by that: keeping it decodes
	// every write.
	index map[string]map[*version]struct{}
	// byKey has the watchers of a key or a prefix, byValue those of one value of field.
	byKey, byValue map[string]map[*watcher]struct{}
}

// change is a write. Without now it is a deletion, without before a creation, without either a bookmark.
type change struct {
	rev         int64
	now, before *version

	once sync.Once
	gone *version // before, at rev
}

// key is that of what was written.
func (c *change) key() string {
	if c.now != nil {
		return keyOf(c.now.kv)
	}
	return keyOf(c.before.kv)
}

// keyOf takes no memory: the store's bytes never change.
func keyOf(kv *mvccpb.KeyValue) string { return unsafe.String(unsafe.SliceData(kv.Key), len(kv.Key)) }

// New begins to follow the store, until Stop.
func New(c Config) (*Resource, error) {
	if len(c.Triggers) > 1 {
		return nil, fmt.Errorf("%s has %d fields that trigger watches, and only one is served", c.Name, len(c.Triggers))
	}
	r := &Resource{
		Interface: c.Storage, c: c, base: strings.TrimSuffix(path.Join("/", c.Prefix), "/"), meters: newMeters(c.Name),
		example: c.New(), ready: store.NewReadyList(), done: make(chan struct{}),
		byKey: map[string]map[*watcher]struct{}{}, byValue: map[string]map[*watcher]struct{}{},
	}
	r.defined = r.definition()
	// The previous definition is served for a moment after a change, on any peer, so a client can hold objects of that
	// definition at a later revision. Like upstream's watch cache, refuse every revision from before this storage was built.
	// That is unnecessary once the change has been compacted, and would only make clients list again after each failover.
	if r.resumable = r.defined; r.defined > c.Store.CompactRevision() && r.defined > 0 {
		r.resumable = max(r.defined, c.Store.Revision())
	}
	r.root = r.base + strings.TrimSuffix(c.ResourcePrefix, "/") + "/"
	for field, trigger := range c.Triggers {
		r.field, r.trigger = field, trigger
	}
	for _, s := range c.Schemes {
		if _, _, err := s.ObjectKinds(r.example); err == nil && r.scheme == nil {
			r.scheme = s
		}
	}
	r.ctx, r.stop = context.WithCancel(context.Background())
	go r.follow()
	return r, nil
}

// Stop ends all watches.
func (r *Resource) Stop() {
	r.stop()
	<-r.done
}

// key is the store's for one of the registry.
func (r *Resource) key(key string, recursive bool) (string, error) {
	key, err := storage.PrepareKey(r.c.ResourcePrefix, key, recursive)
	return r.base + key, err
}

// follow hands changes to the watchers as they come.
func (r *Resource) follow() {
	defer close(r.done)
	var spare []*store.Watcher
	for {
		spare = r.ready.Take(spare)
		r.mu.Lock()
		err := r.advance()
		r.mu.Unlock()
		var again <-chan time.Time
		if err != nil && !errors.Is(err, errStopped) {
			slog.Warn("the API cannot read a resource from the store, and tries again", "resource", r.c.Name, "err", err)
			again = time.After(5 * time.Second)
		}
		select {
		case <-r.ready.Wake():
		case <-again:
		case <-r.ctx.Done():
			r.mu.Lock()
			defer r.mu.Unlock()
			r.unload()
			// Upstream serves an old definition for a while yet, so that clients may have revisions from after the new one.
			if now := r.definition(); now > r.defined || now > 0 && r.c.StopsOnRedefinition {
				r.endAll(expired(r.defined, now))
			}
			r.endAll(nil)
			return
		}
	}
}

func (r *Resource) watchable() context.Context {
	if r.c.Watchable == nil {
		return context.Background()
	}
	return r.c.Watchable()
}

func (r *Resource) definition() int64 {
	if r.c.Defined == nil {
		return 0
	}
	return r.c.Defined()
}

var errStopped = errors.New("the resource is no longer served")

// advance takes in what the store has applied. The caller holds mu.
func (r *Resource) advance() error {
	if r.ctx.Err() != nil {
		return errStopped
	}
	for {
		// After a restore all that is pointed to here is a second copy.
		if r.source == nil || r.restores != r.c.Store.Restores() {
			if err := r.load(); err != nil {
				r.meters.failed.Inc()
				r.endAll(nil)
				return err
			}
		}
		if err := r.drain(true); err == nil {
			r.trim()
			return nil
		}
		r.unload()
	}
}

// drain applies the changes that the source has, and hands them to the watchers if it is to tell.
func (r *Resource) drain(tell bool) error {
	until := r.c.Store.Revision() // writers must not keep a reader here
	for r.rev < until {
		batch, err := r.source.NextUntil(until)
		if err != nil {
			return err
		}
		for _, e := range batch.Events {
			if c := r.apply(e); c != nil && tell {
				r.dispatch(c)
			}
		}
		if r.rev = batch.Revision; len(batch.Events) == 0 {
			break
		}
		r.meters.followed(len(batch.Events), r.rev, len(r.history))
	}
	return nil
}

func (r *Resource) unload() {
	if r.source != nil {
		r.source.Close()
	}
	for _, v := range r.current {
		r.c.Budget.release(v)
	}
	r.source, r.current, r.size, r.history, r.index = nil, nil, 0, nil, nil
}

// load begins at the store's oldest revision, so that a watch can go on here wherever another peer left it.
func (r *Resource) load() error {
	began, told := time.Now(), r.rev
	for {
		r.unload()
		r.restores, r.oldest = r.c.Store.Restores(), max(r.c.Store.CompactRevision(), 1)
		key, end := []byte(r.root), []byte(clientv3.GetPrefixRangeEnd(r.root))
		all, err := r.c.Store.Range(&pb.RangeRequest{Key: key, RangeEnd: end, Revision: r.oldest})
		if err != nil && (r.oldest < r.c.Store.CompactRevision() || r.restores != r.c.Store.Restores()) {
			continue
		}
		if err != nil {
			return fmt.Errorf("read %s: %w", r.root, err)
		}
		r.rev, r.current = r.oldest, make(map[string]*version, len(all.Kvs))
		for _, kv := range all.Kvs {
			r.current[keyOf(kv)] = newVersion(kv)
			r.size += int64(len(kv.Value))
		}
		if r.source, err = r.c.Store.Watch(store.WatchOptions{Key: key, RangeEnd: end, StartRevision: r.oldest + 1, Ready: r.ready}); err != nil {
			return fmt.Errorf("watch %s: %w", r.root, err)
		}
		if r.drain(false) == nil {
			break
		}
	}
	r.meters.loaded(time.Since(began), r.rev)
	if told < r.oldest || told > r.rev {
		r.endAll(expired(told, r.oldest))
		return nil
	}
	if len(r.byValue) > 0 {
		if err := r.buildIndex(); err != nil {
			r.dropIndex(err)
		}
	}
	for _, c := range r.since(told) {
		r.dispatch(c)
	}
	return nil
}

// apply makes an event of the store the newest change.
func (r *Resource) apply(e *mvccpb.Event) *change {
	key := keyOf(e.Kv)
	c := &change{rev: e.Kv.ModRevision, before: r.current[key]}
	if c.before != nil {
		delete(r.current, key) // the map's key is of the old version, too
		r.size -= int64(len(c.before.kv.Value))
		r.c.Budget.release(c.before)
	}
	if e.Type == mvccpb.Event_PUT {
		c.now = newVersion(e.Kv)
		r.current[key] = c.now
		r.size += int64(len(e.Kv.Value))
	} else if c.before == nil {
		return nil
	}
	r.history = append(r.history, c)
	if r.index != nil {
		if err := r.reindex(c.before, c.now); err != nil {
			r.dropIndex(err)
		}
	}
	return c
}

// since is the history after a revision. It is shared, and does not change.
func (r *Resource) since(rev int64) []*change {
	n := len(r.history)
	return r.history[sort.Search(n, func(i int) bool { return r.history[i].rev > rev }):n:n]
}

// trim lets go of what the store has.
func (r *Resource) trim() {
	compacted := r.c.Store.CompactRevision()
	if len(r.history) == 0 || r.history[0].rev > compacted {
		return
	}
	rest := r.since(compacted)
	r.oldest = r.history[len(r.history)-len(rest)-1].rev
	r.history = append([]*change(nil), rest...)
}

// Stats has the number of objects and their mean size, by which priority and fairness weighs a list.
func (r *Resource) Stats(context.Context) (storage.Stats, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if err := r.advance(); err != nil {
		return storage.Stats{}, err
	}
	n := int64(len(r.current))
	return storage.Stats{ObjectCount: n, EstimatedAverageObjectSizeBytes: r.size / max(n, 1)}, nil
}
