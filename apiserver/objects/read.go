package objects

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	goruntime "runtime"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apiserver/pkg/authentication/user"
	"k8s.io/apiserver/pkg/endpoints/request"
	"k8s.io/apiserver/pkg/storage"

	"github.com/tripod-cluster/tripod/apiserver/splice"
)

const (
	// arrival is how long a reader waits for a revision that is not here yet, as upstream's does.
	arrival = 3 * time.Second
	// retrySeconds is what a client is told to wait before it asks again.
	retrySeconds = 1
)

// inProcess says whether a request is of this process itself.
func inProcess(ctx context.Context) bool {
	u, ok := request.UserFrom(ctx)
	return ok && u.GetName() == user.APIServerUser
}

// led refuses a client while this peer cannot know how old its state is. Those of this process have no other peer to ask.
func (r *Resource) led(ctx context.Context) error {
	if inProcess(ctx) || r.c.Led().Err() == nil {
		return nil
	}
	return apierrors.NewTooManyRequests("the store has had no leader for a while; see controld status", retrySeconds)
}

// reach returns when the store is at a resource version or beyond; at its latest, if that is empty.
func (r *Resource) reach(ctx context.Context, resourceVersion string) error {
	if resourceVersion == "" {
		defer r.meters.waited(time.Now())
		return r.c.Fresh(ctx)
	}
	rev, err := r.Versioner().ParseResourceVersion(resourceVersion)
	if err != nil {
		return err
	}
	return r.reachRevision(ctx, rev)
}

func (r *Resource) reachRevision(ctx context.Context, rev uint64) error {
	if uint64(r.c.Store.Revision()) < rev {
		defer r.meters.waited(time.Now())
		ctx, cancel := context.WithTimeout(ctx, arrival)
		defer cancel()
		_ = r.c.Fresh(ctx) // a revision that exists has come then; the client hears the same whatever kept it
	}
	if have := uint64(r.c.Store.Revision()); have < rev {
		return storage.NewTooLargeResourceVersionError(rev, have, retrySeconds)
	}
	return nil
}

// lookup gives the current version of a key, or nil, and the revision.
func (r *Resource) lookup(key string) (*version, int64, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	err := r.advance()
	return r.current[key], r.rev, err
}

// Get answers from here who names a resource version.
func (r *Resource) Get(ctx context.Context, key string, o storage.GetOptions, into runtime.Object) error {
	if o.ResourceVersion == "" || r.led(ctx) != nil {
		return r.Interface.Get(ctx, key, o, into)
	}
	full, err := r.key(key, false)
	if err != nil {
		return err
	}
	if err := r.reach(ctx, o.ResourceVersion); err != nil {
		return err
	}
	v, rev, err := r.lookup(full)
	switch {
	case err == nil && v == nil && o.IgnoreNotFound:
		return runtime.SetZeroValue(into)
	case err == nil && v == nil:
		return storage.NewKeyNotFoundError(key, rev)
	case err == nil:
		if object, err := r.own(v); err == nil {
			reflect.ValueOf(into).Elem().Set(reflect.ValueOf(object).Elem())
			return nil
		}
	}
	return r.Interface.Get(ctx, key, o, into)
}

// suggestion is what a write may take for the current object, and so spare a read index: if it is wrong, the write says so.
func (r *Resource) suggestion(key string) runtime.Object {
	full, err := r.key(key, false)
	if err != nil {
		return nil
	}
	v, _, err := r.lookup(full)
	if err != nil || v == nil {
		return nil
	}
	o, err := r.own(v)
	if err != nil {
		return nil
	}
	return o
}

func (r *Resource) GuaranteedUpdate(ctx context.Context, key string, into runtime.Object, ignoreNotFound bool, pre *storage.Preconditions, update storage.UpdateFunc, _ runtime.Object) error {
	return r.Interface.GuaranteedUpdate(ctx, key, into, ignoreNotFound, pre, update, r.suggestion(key))
}

func (r *Resource) Delete(ctx context.Context, key string, into runtime.Object, pre *storage.Preconditions, validate storage.ValidateObjectFunc, _ runtime.Object, o storage.DeleteOptions) error {
	return r.Interface.Delete(ctx, key, into, pre, validate, r.suggestion(key), o)
}

// span is what a list or the beginning of a watch looks at.
type span struct {
	key       string // of the store
	recursive bool
	from      string // a later key to begin with, or empty
	rev       int64  // 0: the newest
	limit     int64  // 0: none
}

// found are the versions of a span, in the order of their keys.
type found struct {
	versions []*version
	count    int64 // with those beyond the limit
	rev      int64
	index    string // that was used
}

// find looks for what p may select.
func (r *Resource) find(s span, p *storage.SelectionPredicate) (found, error) {
	if value, ok := r.indexed(p); ok && s.recursive && s.rev == 0 && s.from == "" {
		r.mu.Lock()
		defer r.mu.Unlock()
		if err := r.advance(); err != nil {
			return found{}, err
		}
		all, err := r.withValue(value, s.key)
		return found{versions: all, count: int64(len(all)), rev: r.rev, index: storage.FieldIndex(r.field)}, err
	}
	q := &pb.RangeRequest{Key: []byte(s.key), Revision: s.rev}
	if s.recursive {
		q.Key, q.RangeEnd = []byte(max(s.key, s.from)), []byte(clientv3.GetPrefixRangeEnd(s.key))
	}
	if p.Empty() {
		q.Limit = s.limit
	}
	resp, err := r.c.Store.Range(q)
	if err != nil {
		return found{}, err
	}
	f := found{versions: make([]*version, len(resp.Kvs)), count: resp.Count, rev: resp.Header.Revision}
	if s.rev != 0 {
		f.rev = s.rev
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if err := r.advance(); err != nil {
		return found{}, err
	}
	for i, kv := range resp.Kvs {
		if f.versions[i] = r.current[keyOf(kv)]; f.versions[i] == nil || f.versions[i].kv != kv {
			f.versions[i] = r.earlier(kv)
		}
	}
	return f, nil
}

// earlier is a version that is not the current one.
func (r *Resource) earlier(kv *mvccpb.KeyValue) *version {
	if later := r.since(kv.ModRevision - 1); len(later) > 0 && later[0].now != nil && later[0].now.kv == kv {
		return later[0].now
	}
	v := newVersion(kv)
	v.passed = true
	return v
}

// errElsewhere leaves a list to upstream's storage, which has the words for a revision that is compacted and for objects
// that cannot be read.
var errElsewhere = errors.New("not listed here")

func (r *Resource) GetList(ctx context.Context, key string, o storage.ListOptions, list runtime.Object) error {
	if err := r.list(ctx, key, o, list); !errors.Is(err, errElsewhere) {
		return err
	}
	return r.Interface.GetList(ctx, key, o, list)
}

func (r *Resource) list(ctx context.Context, key string, o storage.ListOptions, list runtime.Object) error {
	p := &o.Predicate
	s, err := r.listed(ctx, key, o)
	if err != nil {
		return err
	}
	f, err := r.find(s, p)
	if err != nil {
		return errElsewhere
	}
	fetched, more := len(f.versions), f.count > int64(len(f.versions))
	selected := f.versions[:0]
	for i, v := range f.versions {
		if v.attributes.Load() == nil && ctx.Err() != nil {
			return storage.NewTimeoutError(key, "request did not complete within requested timeout")
		}
		ok, err := r.matches(p, v)
		if err != nil {
			return errElsewhere
		}
		if ok {
			selected = append(selected, v)
		}
		if s.limit > 0 && int64(len(selected)) == s.limit {
			more = more || i < fetched-1
			break
		}
	}
	var last string
	if more {
		last = keyOf(selected[len(selected)-1].kv)
	}
	next, remaining, err := storage.PrepareContinueToken(last, r.base+key, f.rev, f.count, more, o)
	if err != nil {
		return err
	}
	r.meters.listed(f.index, fetched, len(selected), o.ResourceVersion == "" && s.rev == 0)
	if len(selected) > 0 && r.encodable() && splice.Take(ctx, r.c.Name, items{r, selected}) {
		selected = nil
	}
	if err := r.fill(ctx, list, selected); err != nil {
		return err
	}
	p.SetShardInfoOnList(list)
	return r.Versioner().UpdateList(list, uint64(f.rev), next, remaining)
}

// listed is the span of a list, when the store is as new as the list asks for.
func (r *Resource) listed(ctx context.Context, key string, o storage.ListOptions) (s span, err error) {
	if s.key, err = r.key(key, o.Recursive); err != nil {
		return s, err
	}
	s.recursive = o.Recursive
	if s.rev, s.from, err = storage.ValidateListOptions(s.key, r.Versioner(), o); err != nil {
		return s, err
	}
	// Who takes any state gets all of it, as from upstream's cache.
	if o.ResourceVersion != "0" || s.from != "" {
		s.limit = max(o.Predicate.Limit, 0)
	}
	switch {
	case s.rev != 0:
		return s, r.reachRevision(ctx, uint64(s.rev))
	case s.from != "" || o.ResourceVersion == "":
		return s, r.reach(ctx, "")
	}
	if err := r.led(ctx); err != nil {
		return s, err
	}
	return s, r.reach(ctx, o.ResourceVersion)
}

// fill puts objects into a list. They share all but their top with other readers, as those of upstream's cache do.
func (r *Resource) fill(ctx context.Context, list runtime.Object, versions []*version) error {
	p, err := meta.GetItemsPtr(list)
	if err != nil {
		return err
	}
	slice := reflect.ValueOf(p).Elem()
	if slice.Kind() != reflect.Slice {
		return fmt.Errorf("the items of a %T are no slice", list)
	}
	items, forms := reflect.MakeSlice(slice.Type(), len(versions), len(versions)), make([]*form, len(versions))
	for i, v := range versions {
		if ctx.Err() != nil {
			return storage.NewTimeoutError(keyOf(v.kv), "request did not complete within requested timeout")
		}
		if forms[i], err = r.decoded(v); err != nil {
			return errElsewhere
		}
		r.keepDecoded(v, forms[i])
		items.Index(i).Set(reflect.ValueOf(forms[i].object).Elem())
	}
	slice.Set(items)
	if len(forms) > 0 {
		// Lists beyond the budget that run at the same time have one copy between them.
		context.AfterFunc(ctx, func() { goruntime.KeepAlive(forms) })
	}
	return nil
}
