package objects

import (
	"context"
	"fmt"
	"strings"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/watch"
	"k8s.io/apiserver/pkg/features"
	"k8s.io/apiserver/pkg/storage"
	utilfeature "k8s.io/apiserver/pkg/util/feature"
)

// Watch tells of the changes after a resource version, or of the state and the changes after that. What is wrong with the
// resource version is the watch's first and last event, as clients expect it.
func (r *Resource) Watch(ctx context.Context, key string, o storage.ListOptions) (watch.Interface, error) {
	key, err := r.key(key, o.Recursive)
	if err != nil {
		return nil, err
	}
	rev, err := r.Versioner().ParseResourceVersion(o.ResourceVersion)
	if err != nil {
		return nil, err
	}
	if err := r.led(ctx); err != nil {
		return nil, err
	}
	if !inProcess(ctx) && r.watchable().Err() != nil {
		return nil, apierrors.NewTooManyRequests("this peer is cut off from the others; see controld status", retrySeconds)
	}
	if !utilfeature.DefaultFeatureGate.Enabled(features.WatchList) {
		o.SendInitialEvents = nil
	}
	w := newWatcher(ctx, r, span{key: key, recursive: o.Recursive}, o.Predicate)
	if err := r.begin(ctx, w, int64(rev), o); err != nil {
		w.finish(err)
	}
	w.start()
	return w, nil
}

// begin gives w what it has to send first, and has it hear of all that comes later.
func (r *Resource) begin(ctx context.Context, w *watcher, rev int64, o storage.ListOptions) error {
	asked := o.SendInitialEvents != nil && *o.SendInitialEvents
	state := asked || o.SendInitialEvents == nil && rev == 0
	if state || rev == 0 {
		if err := r.reach(ctx, o.ResourceVersion); err != nil {
			return err
		}
	} else if err := r.checkExists(ctx, rev); err != nil {
		return err
	}
	if state {
		f, err := r.find(w.span, &w.selector)
		if err != nil {
			return err
		}
		rev, w.state, w.marksState = f.rev, f.versions, asked && o.Predicate.AllowWatchBookmarks
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if err := r.advance(); err != nil {
		return err
	}
	switch oldest := max(r.oldest, r.resumable); {
	case rev == 0:
		rev = r.rev
	case rev < oldest:
		w.state, w.marksState = nil, false
		return expired(rev, oldest)
	}
	w.after, w.missed = rev, r.since(rev)
	if w.value, w.byValue = r.indexed(&w.selector); w.byValue && w.span.recursive {
		if err := r.buildIndex(); err != nil {
			w.missed = nil
			return unreadable(err)
		}
		enter(r.byValue, w.value, w)
	} else {
		w.byValue = false
		enter(r.byKey, w.span.key, w)
	}
	return nil
}

// checkExists fails if the cluster has not reached a revision. The client then got it from a history that the cluster has
// given up, as with `controld follow`, and its watch would stay silent. Upstream lets such a watch wait; 410 makes every
// kind of client list again. A peer without a quorum cannot tell, and lets the watch wait.
func (r *Resource) checkExists(ctx context.Context, rev int64) error {
	if rev <= r.c.Store.Revision() {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, arrival)
	defer cancel()
	current := r.c.Fresh(ctx) == nil
	if have := r.c.Store.Revision(); current && have < rev {
		return apierrors.NewResourceExpired(fmt.Sprintf("resource version %d is newer than the cluster's (%d): list again", rev, have))
	}
	return nil
}

func expired(rev, oldest int64) error {
	return apierrors.NewResourceExpired(fmt.Sprintf("too old resource version: %d (%d)", rev, oldest))
}

// unreadable is for a change that cannot be decoded. To watch again from before it would not help; to list may.
func unreadable(err error) error {
	return apierrors.NewResourceExpired("list again: " + err.Error())
}

// dispatch hands c to the watchers whom it may concern. The caller holds mu, here and below.
func (r *Resource) dispatch(c *change) {
	key := c.key()
	r.hand(r.byKey[key], c)
	for i := len(r.root) - 1; i < len(key)-1; i++ {
		if key[i] == '/' {
			r.hand(r.byKey[key[:i+1]], c)
		}
	}
	if len(r.byValue) == 0 {
		return
	}
	var values []string
	for _, v := range []*version{c.now, c.before} {
		if v == nil {
			continue
		}
		a, err := r.attributes(v) // which the index has made, but for what is told again after a load
		if err != nil {
			r.dropIndex(err)
			return
		}
		if len(values) == 0 || values[0] != a.trigger {
			values = append(values, a.trigger)
			r.hand(r.byValue[a.trigger], c)
		}
	}
}

func (r *Resource) hand(watchers map[*watcher]struct{}, c *change) {
	for w := range watchers {
		if c.rev > w.after && !w.push(c) {
			r.meters.terminated.Inc()
			r.end(w, nil)
			w.cancel()
		}
	}
}

// forget has w hear of no more changes.
func (r *Resource) forget(w *watcher) {
	if w.byValue {
		leave(r.byValue, w.value, w)
	} else {
		leave(r.byKey, w.span.key, w)
	}
}

// end has w send what it has, then err if that is not nil, and end.
func (r *Resource) end(w *watcher, err error) {
	r.forget(w)
	w.finish(err)
}

func (r *Resource) endAll(err error) {
	for _, sets := range []map[string]map[*watcher]struct{}{r.byKey, r.byValue} {
		for _, watchers := range sets {
			for w := range watchers {
				r.end(w, err)
			}
		}
	}
}

// has says whether a key is in the span.
func (s span) has(key string) bool {
	return key == s.key || s.recursive && strings.HasPrefix(key, s.key)
}
