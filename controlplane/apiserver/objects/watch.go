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

// Watch streams the changes after a resource version, or the current state followed by later changes. An unusable
// resource version is reported as the watch's only event, as clients expect.
func (r *Resource) Watch(ctx context.Context, key string, o storage.ListOptions) (watch.Interface, error) {
	key, err := r.storeKey(key, o.Recursive)
	if err != nil {
		return nil, err
	}
	rev, err := r.Versioner().ParseResourceVersion(o.ResourceVersion)
	if err != nil {
		return nil, err
	}
	if err := r.checkLeader(ctx); err != nil {
		return nil, err
	}
	if !isLoopbackRequest(ctx) && r.watchContext().Err() != nil {
		return nil, apierrors.NewTooManyRequests("this peer is cut off from the others; see controld status", retryAfterSeconds)
	}
	if !utilfeature.DefaultFeatureGate.Enabled(features.WatchList) {
		o.SendInitialEvents = nil
	}
	w := newWatcher(ctx, r, keyRange{key: key, recursive: o.Recursive}, o.Predicate)
	registerEventsForBatching(ctx, w.out)
	if err := r.registerWatcher(ctx, w, int64(rev), o); err != nil {
		w.finish(err)
	}
	w.start()
	return w, nil
}

// registerWatcher sets the initial state and missed changes of w, and subscribes it to later changes.
func (r *Resource) registerWatcher(ctx context.Context, w *watcher, rev int64, o storage.ListOptions) error {
	initialEventsRequested := o.SendInitialEvents != nil && *o.SendInitialEvents
	sendState := initialEventsRequested || o.SendInitialEvents == nil && rev == 0
	if sendState || rev == 0 {
		if err := r.waitForVersion(ctx, o.ResourceVersion); err != nil {
			return err
		}
	} else if err := r.checkRevisionExists(ctx, rev); err != nil {
		return err
	}
	if sendState {
		state, stateRev, err := r.readRange(w.keys, &w.selector)
		if err != nil {
			return err
		}
		rev, w.initialState, w.bookmarkAfterState = stateRev, state, initialEventsRequested && o.Predicate.AllowWatchBookmarks
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if err := r.catchUpWithStore(); err != nil {
		return err
	}
	switch oldest := max(r.historyStartRev, r.oldestResumableRev); {
	case rev == 0:
		rev = r.rev
	case rev < oldest:
		w.initialState, w.bookmarkAfterState = nil, false
		return revisionExpiredError(rev, oldest)
	}
	w.startAfterRev, w.missedChanges, w.backlogEndRev = rev, r.changesSince(rev), max(rev, r.rev)
	if w.indexValue, w.registeredByIndexValue = r.indexValue(&w.selector); w.registeredByIndexValue && w.keys.recursive {
		if err := r.buildIndex(); err != nil {
			w.missedChanges = nil
			return undecodableChangeError(err)
		}
		addToSet(r.watchersByIndexValue, w.indexValue, w)
	} else {
		w.registeredByIndexValue = false
		addToSet(r.watchersByKey, w.keys.key, w)
	}
	return nil
}

// checkRevisionExists fails if the cluster has not reached a revision. Such a revision comes from a history that the cluster
// has abandoned, as with `controld follow`, and the watch would receive no events. Upstream lets such a watch wait;
// status 410 makes every client relist. A peer without a quorum cannot check, and lets the watch wait.
func (r *Resource) checkRevisionExists(ctx context.Context, rev int64) error {
	if rev <= r.c.Store.Revision() {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, revisionTimeout)
	defer cancel()
	current := r.c.Fresh(ctx) == nil
	if have := r.c.Store.Revision(); current && have < rev {
		return apierrors.NewResourceExpired(fmt.Sprintf("resource version %d is newer than the cluster's (%d): list again", rev, have))
	}
	return nil
}

func revisionExpiredError(rev, oldest int64) error {
	return apierrors.NewResourceExpired(fmt.Sprintf("too old resource version: %d (%d)", rev, oldest))
}

// undecodableChangeError returns the error for a change that cannot be decoded. Resuming the watch before that change would fail
// again, but a relist may succeed.
func undecodableChangeError(err error) error {
	return apierrors.NewResourceExpired("list again: " + err.Error())
}

// dispatch queues c for the watchers that it may match. The caller holds mu, as for all functions below.
func (r *Resource) dispatch(c *change) {
	key := c.key()
	r.pushToAll(r.watchersByKey[key], c)
	for i := len(r.resourceKeyPrefix) - 1; i < len(key)-1; i++ {
		if key[i] == '/' {
			r.pushToAll(r.watchersByKey[key[:i+1]], c)
		}
	}
	if len(r.watchersByIndexValue) == 0 {
		return
	}
	var values []string
	for _, v := range []*version{c.after, c.before} {
		if v == nil {
			continue
		}
		a, err := r.attributes(v) // cached by the index, except for changes that are replayed after a load
		if err != nil {
			r.dropIndex(err)
			return
		}
		if value := a.indexedFieldValue.Value(); len(values) == 0 || values[0] != value {
			values = append(values, value)
			r.pushToAll(r.watchersByIndexValue[value], c)
		}
	}
}

func (r *Resource) pushToAll(watchers map[*watcher]struct{}, c *change) {
	var paced []*watcher
	for w := range watchers {
		if c.rev <= w.startAfterRev {
			continue
		}
		switch queued, first := w.enqueueChange(c); {
		case !queued:
			r.metrics.terminatedWatchers.Inc()
			r.endWatch(w, nil)
			if w.externalClient { // An in-process watch sends its queue, which ends with a whole revision.
				w.cancel()
			}
		case first && w.externalClient && len(watchers) >= minPacedWatchers:
			paced = append(paced, w)
		case first:
			w.sendQueued()
		}
	}
	r.pacer.wakeInNextRound(paced)
}

// unregisterWatcher stops dispatching changes to w.
func (r *Resource) unregisterWatcher(w *watcher) {
	if w.registeredByIndexValue {
		removeFromSet(r.watchersByIndexValue, w.indexValue, w)
	} else {
		removeFromSet(r.watchersByKey, w.keys.key, w)
	}
}

// endWatch unregisters w. The watch closes after it has sent its queued events, and err if that is not nil.
func (r *Resource) endWatch(w *watcher, err error) {
	r.unregisterWatcher(w)
	w.finish(err)
}

func (r *Resource) endAllWatches(err error) {
	for _, sets := range []map[string]map[*watcher]struct{}{r.watchersByKey, r.watchersByIndexValue} {
		for _, watchers := range sets {
			for w := range watchers {
				r.endWatch(w, err)
			}
		}
	}
}

// contains reports whether key is in the range.
func (s keyRange) contains(key string) bool {
	return key == s.key || s.recursive && strings.HasPrefix(key, s.key)
}
