package objects

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"reflect"
	goruntime "runtime"
	"slices"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apiserver/pkg/authentication/user"
	"k8s.io/apiserver/pkg/endpoints/request"
	"k8s.io/apiserver/pkg/storage"

	"github.com/tripod-cluster/tripod/api/auth/controllerauth"
	"github.com/tripod-cluster/tripod/controlplane/apiserver/internal/requestmemory"
	"github.com/tripod-cluster/tripod/controlplane/apiserver/splice"
	"github.com/tripod-cluster/tripod/store"
)

const (
	// revisionTimeout is how long a read waits for a revision that this peer has not reached, as upstream does.
	revisionTimeout = 3 * time.Second
	// retryAfterSeconds is the Retry-After value for clients.
	retryAfterSeconds = 1
)

// isLoopbackRequest reports whether a request comes from the loopback client or a controller of this process.
func isLoopbackRequest(ctx context.Context) bool {
	u, ok := request.UserFrom(ctx)
	return ok && (u.GetName() == user.APIServerUser || slices.Contains(u.GetGroups(), controllerauth.Group))
}

// checkLeader rejects a request while this peer has no leader and cannot know how stale its state is. In-process
// clients are exempt, because they cannot use another peer.
func (r *Resource) checkLeader(ctx context.Context) error {
	if isLoopbackRequest(ctx) || r.c.Led().Err() == nil {
		return nil
	}
	return apierrors.NewTooManyRequests("the store has had no leader for a while; see controld status", retryAfterSeconds)
}

// waitForVersion waits until the store has reached resourceVersion, or the cluster's latest revision if it is empty.
func (r *Resource) waitForVersion(ctx context.Context, resourceVersion string) error {
	if resourceVersion == "" {
		defer r.metrics.recordWait(time.Now())
		return r.c.Fresh(ctx)
	}
	rev, err := r.Versioner().ParseResourceVersion(resourceVersion)
	if err != nil {
		return err
	}
	return r.waitForRevision(ctx, rev)
}

func (r *Resource) waitForRevision(ctx context.Context, rev uint64) error {
	if uint64(r.c.Store.Revision()) < rev {
		defer r.metrics.recordWait(time.Now())
		ctx, cancel := context.WithTimeout(ctx, revisionTimeout)
		defer cancel()
		_ = r.c.Fresh(ctx) // afterwards every existing revision has arrived; on failure the client gets the error below
	}
	if have := uint64(r.c.Store.Revision()); have < rev {
		return storage.NewTooLargeResourceVersionError(rev, have, retryAfterSeconds)
	}
	return nil
}

// lookupCurrentVersion returns the current version of a key, or nil, and the current revision.
func (r *Resource) lookupCurrentVersion(key string) (*version, int64, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	err := r.catchUpWithStore()
	return r.currentByKey[key], r.rev, err
}

// Get serves custom resources and requests with a resource version from memory, and passes the others to upstream's storage.
func (r *Resource) Get(ctx context.Context, key string, o storage.GetOptions, into runtime.Object) error {
	if o.ResourceVersion == "" && r.isCustom() {
		if found, err := r.getLatestCustom(ctx, key, into); found || err != nil {
			return err
		}
	}
	if o.ResourceVersion == "" || r.checkLeader(ctx) != nil {
		return r.Interface.Get(ctx, key, o, into)
	}
	full, err := r.storeKey(key, false)
	if err != nil {
		return err
	}
	if err := r.waitForVersion(ctx, o.ResourceVersion); err != nil {
		return err
	}
	v, rev, err := r.lookupCurrentVersion(full)
	switch {
	case err == nil && v == nil && o.IgnoreNotFound:
		return runtime.SetZeroValue(into)
	case err == nil && v == nil:
		return storage.NewKeyNotFoundError(key, rev)
	case err == nil:
		if object, err := r.mutableCopy(v); err == nil {
			reflect.ValueOf(into).Elem().Set(reflect.ValueOf(object).Elem())
			return nil
		}
	}
	return r.Interface.Get(ctx, key, o, into)
}

// getLatestCustom is a consistent read that caches the decoded object, because decoding a custom resource costs many times
// as much as copying it. It leaves to upstream's storage what is missing, has just changed, or needs a key or a webhook.
func (r *Resource) getLatestCustom(ctx context.Context, key string, into runtime.Object) (found bool, err error) {
	full, err := r.storeKey(key, false)
	if err != nil {
		return false, err
	}
	v, _, err := r.lookupCurrentVersion(full)
	if err != nil || v == nil || !r.isStoredAsServed(v.stored.Value()) {
		return false, nil
	}
	if err := r.c.Fresh(ctx); err != nil {
		return false, err
	}
	if latest, _, err := r.lookupCurrentVersion(full); err != nil || latest != v {
		return false, nil
	}
	f, err := r.decodedRepresentation(v)
	if err != nil {
		return false, nil
	}
	r.cacheDecoded(v, f)
	reflect.ValueOf(into).Elem().Set(reflect.ValueOf(f.object.DeepCopyObject()).Elem())
	return true, nil
}

// cachedExistingObject returns the object that a write may assume to be current, which saves a read index. If it is stale, the
// write detects the conflict.
func (r *Resource) cachedExistingObject(key string) runtime.Object {
	full, err := r.storeKey(key, false)
	if err != nil {
		return nil
	}
	var v *version
	if r.rebuilds.Load() > 0 || r.restoreCount.Load() != r.c.Store.Restores() {
		// The lock is held for a time that grows with the resource, and a write must not wait for that.
		err = r.c.Store.Scan([]byte(full), nil, 0, func(s *store.Version) bool {
			v = newSupersededVersion(s, s.ModRevision())
			return false
		})
	} else {
		v, _, err = r.lookupCurrentVersion(full)
	}
	if err != nil || v == nil {
		return nil
	}
	o, err := r.mutableCopy(v)
	if err != nil {
		return nil
	}
	return o
}

func (r *Resource) GuaranteedUpdate(ctx context.Context, key string, into runtime.Object, ignoreNotFound bool, pre *storage.Preconditions, update storage.UpdateFunc, _ runtime.Object) error {
	defer requestmemory.Hold(ctx)()
	return r.Interface.GuaranteedUpdate(ctx, key, into, ignoreNotFound, pre, update, r.cachedExistingObject(key))
}

func (r *Resource) Delete(ctx context.Context, key string, into runtime.Object, pre *storage.Preconditions, validate storage.ValidateObjectFunc, _ runtime.Object, o storage.DeleteOptions) error {
	return r.Interface.Delete(ctx, key, into, pre, validate, r.cachedExistingObject(key), o)
}

// errDelegateToEtcd3 passes a list to upstream's storage, which returns the proper errors for compacted revisions and
// unreadable objects.
var errDelegateToEtcd3 = errors.New("the list is delegated to the etcd3 storage")

func (r *Resource) GetList(ctx context.Context, key string, o storage.ListOptions, list runtime.Object) error {
	if err := r.list(ctx, key, o, list); !errors.Is(err, errDelegateToEtcd3) {
		return err
	}
	return r.Interface.GetList(ctx, key, o, list)
}

func (r *Resource) list(ctx context.Context, key string, o storage.ListOptions, list runtime.Object) error {
	p := &o.Predicate
	s, err := r.prepareList(ctx, key, o)
	if err != nil {
		return err
	}
	scan, err := r.openScan(s, p)
	if err != nil {
		return errDelegateToEtcd3
	}
	selected, fetched, more, err := r.selectPage(ctx, scan, p)
	if err != nil && ctx.Err() != nil {
		return storage.NewTimeoutError(key, "request did not complete within requested timeout")
	}
	var last string
	var countAfter int64
	if more {
		if last = selected[len(selected)-1].stored.Key(); p.Empty() {
			countAfter, err = scan.countRemaining(selected)
		}
	}
	if err != nil {
		return errDelegateToEtcd3
	}
	next, remaining, err := storage.PrepareContinueToken(last, r.storePrefix+key, scan.rev, int64(len(selected))+countAfter, more, o)
	if err != nil {
		return err
	}
	r.metrics.recordList(scan.usedIndex, fetched, len(selected), o.ResourceVersion == "" && s.rev == 0)
	items, canSplice := listItems{r, selected}, len(selected) > 0 && r.canEncodeItems(selected)
	isStreamed := canSplice && splice.SetItems(ctx, r.c.Name, items)
	if err := reserveList(ctx, selected, isStreamed); err != nil {
		return err
	}
	if isStreamed || canSplice && splice.SetYAMLItems(ctx, r.c.Name, items) {
		selected = nil
	}
	if err := r.setListItems(ctx, list, selected); err != nil {
		return err
	}
	p.SetShardInfoOnList(list)
	return r.Versioner().UpdateList(list, uint64(scan.rev), next, remaining)
}

// selectPage returns the versions of one page, how many it has examined, and whether more keys follow.
func (r *Resource) selectPage(ctx context.Context, scan *rangeScan, p *storage.SelectionPredicate) (selected []*version, examined int, more bool, err error) {
	limit := cmp.Or(scan.keys.limit, math.MaxInt64)
	scanErr := scan.forEachBatch(func(batch []*version) bool {
		if missing := limit - int64(len(selected)); missing < int64(len(batch)) && (missing == 0 || p.Empty()) {
			r.prefetchAttributes(ctx, batch[:missing])
		} else {
			r.prefetchAttributes(ctx, batch)
		}
		for _, v := range batch {
			if more = int64(len(selected)) == limit; more {
				return false
			}
			if v.attributes.Load() == nil && ctx.Err() != nil {
				err = ctx.Err()
				return false
			}
			var ok bool
			if ok, err = r.matches(p, v); err != nil {
				return false
			}
			if examined++; ok {
				selected = append(selected, v)
			}
		}
		return true
	})
	return selected, examined, more, errors.Join(scanErr, err)
}

// prepareList returns the key range of a list, and waits until the store is as fresh as the list requires.
func (r *Resource) prepareList(ctx context.Context, key string, o storage.ListOptions) (s keyRange, err error) {
	if s.key, err = r.storeKey(key, o.Recursive); err != nil {
		return s, err
	}
	s.recursive = o.Recursive
	if s.rev, s.continueKey, err = storage.ValidateListOptions(s.key, r.Versioner(), o); err != nil {
		return s, err
	}
	// As in upstream's watch cache, resourceVersion=0 ignores the limit.
	if o.ResourceVersion != "0" || s.continueKey != "" {
		s.limit = max(o.Predicate.Limit, 0)
	}
	switch {
	case s.rev != 0:
		return s, r.waitForRevision(ctx, uint64(s.rev))
	case s.continueKey != "" || o.ResourceVersion == "":
		return s, r.waitForVersion(ctx, "")
	}
	if err := r.checkLeader(ctx); err != nil {
		return s, err
	}
	return s, r.waitForVersion(ctx, o.ResourceVersion)
}

// setListItems puts decoded objects into a list. As in upstream's watch cache, they are shallow copies that share memory with
// other readers.
func (r *Resource) setListItems(ctx context.Context, list runtime.Object, versions []*version) error {
	p, err := meta.GetItemsPtr(list)
	if err != nil {
		return err
	}
	slice := reflect.ValueOf(p).Elem()
	if slice.Kind() != reflect.Slice {
		return fmt.Errorf("the items of %T are not a slice", list)
	}
	items, decoded := reflect.MakeSlice(slice.Type(), len(versions), len(versions)), make([]*representation, len(versions))
	bulkDeletion := isBulkDeletion(ctx, list, versions)
	for i, v := range versions {
		if ctx.Err() != nil {
			return storage.NewTimeoutError(v.stored.Key(), "request did not complete within requested timeout")
		}
		if decoded[i], err = r.decodedRepresentation(v); err != nil {
			return errDelegateToEtcd3
		}
		if bulkDeletion {
			identity, err := r.identityOf(decoded[i].object)
			if err != nil {
				return err
			}
			decoded[i] = &representation{object: identity}
		} else {
			r.cacheDecoded(v, decoded[i])
		}
		items.Index(i).Set(reflect.ValueOf(decoded[i].object).Elem())
	}
	slice.Set(items)
	if len(decoded) > 0 {
		// Keep the objects alive during the request, so that concurrent lists that exceed the budget share one copy.
		context.AfterFunc(ctx, func() { goruntime.KeepAlive(decoded) })
	}
	return nil
}
