package objects

import (
	"context"
	"errors"
	"sync"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/watch"
	"k8s.io/apiserver/pkg/storage"
	"k8s.io/apiserver/pkg/util/flowcontrol"
)

const (
	// A watch is closed when its client has read no event for stallTimeout, or when it is behind by maxQueuedChanges changes
	// or by more than the store's history. The client then resumes from its last event. The timeout is longer while
	// a watch starts; see currentStallTimeout.
	stallTimeout      = 5 * time.Second
	startStallTimeout = 30 * time.Second
	maxQueuedChanges  = 1 << 17
	// eventBufferSize lets the handler flush several events at a time.
	eventBufferSize = 16
	// As upstream does, a watch sends a bookmark every bookmarkInterval, and one finalBookmarkLead before its deadline.
	bookmarkInterval  = time.Minute
	finalBookmarkLead = 2 * time.Second
)

// watcher is one watch. It has a goroutine only while it has something to send.
type watcher struct {
	r              *Resource
	keys           keyRange
	selector       storage.SelectionPredicate
	externalClient bool // the client is not the loopback client
	ctx            context.Context
	cancel         context.CancelFunc
	out            chan watch.Event

	// Set before start.
	informer               *InformerSource // not nil if the events go directly to an informer
	stream                 *eventStream    // not nil if the events go directly to the response
	backlogEndRev          int64           // the revision up to which missedChanges is complete
	startAfterRev          int64           // changes up to this revision are skipped
	indexValue             string
	registeredByIndexValue bool       // registered in Resource.registeredByIndexValue rather than watchersByKey
	initialState           []*version // the initial state, which is sent first
	bookmarkAfterState     bool       // send a bookmark after the initial state
	missedChanges          []*change  // sent next; not yet filtered for this watch

	sendingRev int64 // revision of the change that run is sending; 0 during the initial state
	sentRev    int64 // revision of the last change that was sent

	inBacklog  bool // true during sendBacklog
	sentEvents int  // the number of events that have been written to out

	mu            sync.Mutex
	queue         []*change
	running       bool // also true before start and after close, so that wake starts no goroutine
	finished      bool // only err follows the queued changes
	err           error
	bookmarkTimer *time.Timer
}

func newWatcher(ctx context.Context, r *Resource, s keyRange, p storage.SelectionPredicate) *watcher {
	w := &watcher{r: r, keys: s, selector: p, externalClient: !isLoopbackRequest(ctx), out: make(chan watch.Event, eventBufferSize), running: true}
	w.ctx, w.cancel = context.WithCancel(ctx)
	return w
}

func (w *watcher) ResultChan() <-chan watch.Event { return w.out }
func (w *watcher) Stop()                          { w.cancel() }

func (w *watcher) start() {
	stopLeaderHook := func() bool { return false }
	stopPartitionHook := stopLeaderHook
	if w.externalClient {
		stopLeaderHook = context.AfterFunc(w.r.c.Led(), w.cancel)
		stopPartitionHook = context.AfterFunc(w.r.watchContext(), w.cancel)
	}
	w.scheduleBookmark()
	context.AfterFunc(w.ctx, func() {
		stopLeaderHook()
		stopPartitionHook()
		w.r.mu.Lock()
		defer w.r.mu.Unlock()
		w.r.endWatch(w, nil)
	})
	go w.run(w.sendBacklog)
}

func (w *watcher) scheduleBookmark() {
	delay := bookmarkInterval
	if deadline, ok := w.ctx.Deadline(); ok {
		delay = min(delay, time.Until(deadline)-finalBookmarkLead)
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if !w.selector.AllowWatchBookmarks || w.finished || delay <= 0 || w.stream.hasMoved() {
		return
	}
	w.bookmarkTimer = time.AfterFunc(delay, func() {
		w.r.mu.Lock()
		if w.r.catchUpWithStore() == nil && w.r.rev >= w.startAfterRev {
			w.enqueueChange(&change{rev: w.r.rev})
			w.sendQueued()
		}
		w.r.mu.Unlock()
		w.scheduleBookmark()
	})
}

// enqueueChange queues c, unless the client is too far behind. If c is the first change of an idle watch, the caller
// must have sendQueued called.
func (w *watcher) enqueueChange(c *change) (queued, first bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.finished {
		return true, false
	}
	full := len(w.queue) >= maxQueuedChanges && w.queue[len(w.queue)-1].rev != c.rev
	if full || w.stream != nil && len(w.queue) >= eventBufferSize && w.stream.isStalled() {
		return false, false
	}
	w.queue = append(w.queue, c)
	return true, len(w.queue) == 1 && !w.running
}

// sendQueued starts to send the queued changes.
func (w *watcher) sendQueued() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.wake()
}

// finish ends the watch after what is queued, with err if that is not nil.
func (w *watcher) finish(err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.finished {
		return
	}
	w.finished, w.err = true, err
	if w.bookmarkTimer != nil {
		w.bookmarkTimer.Stop()
	}
	w.wake()
}

// wake starts the sending goroutine if it is not running. The caller holds mu.
func (w *watcher) wake() {
	if !w.running {
		w.running = true
		go w.run(nil)
	}
}

// errClosed ends a watch without an error event.
var errClosed = errors.New("the watch is closed")

// run calls first, if it is not nil, and then sends queued changes until the queue is empty.
func (w *watcher) run(first func() error) {
	var err error
	if first != nil {
		err = first()
	}
	var batch []*change
	for err == nil {
		clear(batch)
		w.mu.Lock()
		if len(w.queue) == 0 {
			if !w.finished {
				w.running = false
				if cap(batch) <= eventBufferSize {
					w.queue = batch[:0]
				}
				w.mu.Unlock()
				return
			}
			if err = w.err; err == nil {
				err = errClosed
			}
		}
		batch, w.queue = w.queue, nil
		w.mu.Unlock()
		if err == nil {
			err = w.sendChanges(batch, false)
		}
	}
	if !errors.Is(err, errClosed) {
		var status apierrors.APIStatus
		if !errors.As(err, &status) {
			status = apierrors.NewInternalError(err)
		}
		_ = w.send(watch.Error, new(status.Status())) // the watch ends even if this fails
	}
	_ = w.stream.flush()
	w.cancel()
	w.finish(nil)
	w.mu.Lock()
	w.queue = nil // the client's handler may hold the watcher for a long time yet
	w.mu.Unlock()
	if w.stream.hasMoved() {
		w.stream.session.Close()
	}
	close(w.out)
}

// sendBacklog sends the initial state and the changes from before the watch was registered.
func (w *watcher) sendBacklog() error {
	defer flowcontrol.WatchInitialized(w.ctx)
	w.inBacklog = true
	defer func() { w.inBacklog = false }()
	state, missed := w.initialState, w.missedChanges
	w.initialState, w.missedChanges = nil, nil
	state, omitted := w.omitUnchanged(state)
	w.r.metrics.initialEvents.Add(float64(len(state)))
	for i, v := range state {
		if i%prefetchWindow == 0 {
			w.r.prefetchAttributes(w.ctx, state[i:min(i+prefetchWindow, len(state))])
		}
		ok, err := w.matchesSelector(v)
		if err == nil && ok {
			err = w.sendVersion(watch.Added, v, true, true)
		}
		if err != nil {
			return err
		}
	}
	if w.bookmarkAfterState {
		if err := w.sendBookmark(w.startAfterRev, true, omitted); err != nil {
			return err
		}
	}
	if err := w.sendChanges(missed, true); err != nil {
		return err
	}
	return w.handOff()
}

// matchesSelector reports whether v, which may be nil, matches the watch.
func (w *watcher) matchesSelector(v *version) (bool, error) {
	if v == nil || !w.keys.contains(v.stored.Key()) {
		return false, nil
	}
	if a := v.attributes.Load(); a != nil && w.registeredByIndexValue && a.indexedFieldValue.Value() != w.indexValue {
		return false, nil
	}
	if w.ctx.Err() != nil {
		return false, errClosed
	}
	return w.r.matches(&w.selector, v)
}

// sendChanges sends changes in order. It clears the entries that it has sent, unless they are the shared backlog.
func (w *watcher) sendChanges(changes []*change, backlog bool) error {
	for i, c := range changes {
		if i%prefetchWindow == 0 {
			w.prefetchChanges(changes[i:min(i+prefetchWindow, len(changes))])
		}
		if err := w.sendChange(c, backlog); err != nil {
			return err
		}
		if !backlog {
			changes[i] = nil
		}
	}
	return w.stream.flush()
}

func (w *watcher) sendChange(c *change, backlog bool) error {
	w.sendingRev = c.rev
	if c.after == nil && c.before == nil {
		return w.sendBookmark(c.rev, false, nil)
	}
	kind, v, err := w.eventFor(c)
	if v != nil {
		if err = w.sendVersion(kind, v, backlog, false); err == nil {
			w.sentRev = c.rev
		}
	}
	if err != nil && !errors.Is(err, errClosed) {
		return undecodableChangeError(err)
	}
	return err
}

// eventFor returns the event that c is for this watch. The version is nil if there is none.
func (w *watcher) eventFor(c *change) (watch.EventType, *version, error) {
	matchesNow, err := w.matchesSelector(c.after)
	if err != nil {
		return "", nil, err
	}
	matchedBefore := c.before != nil
	if !matchesNow || !w.selector.Empty() { // otherwise the previous version does not need to be decoded
		if matchedBefore, err = w.matchesSelector(c.before); err != nil {
			return "", nil, err
		}
	}
	switch {
	case matchesNow && matchedBefore:
		return watch.Modified, c.after, nil
	case matchesNow:
		return watch.Added, c.after, nil
	case matchedBefore:
		c.once.Do(func() {
			c.deleted = newSupersededVersion(c.before.stored, c.rev)
			c.deleted.attributes.Store(c.before.attributes.Load())
			c.deleted.verifiedAPIVersion.Store(c.before.verifiedAPIVersion.Load()) // size is not copied, because only lists use it
		})
		// Decode now, because a failure in the encoder cannot be reported to the client.
		if c.deleted.unreadable.Load() || !w.r.isVerified(c.deleted) && w.r.readStoredCustom(c.deleted) == nil {
			if _, err := w.r.decodedRepresentation(c.deleted); err != nil {
				return "", nil, err
			}
		}
		return watch.Deleted, c.deleted, nil
	}
	return "", nil, nil
}

func (w *watcher) sendVersion(kind watch.EventType, v *version, backlog, initial bool) error {
	if w.informer != nil {
		o, err := w.informer.decode(w.r, v)
		if err != nil {
			return err
		}
		return w.send(kind, o)
	}
	if !backlog || !v.needsDecorator() {
		event := &eventObject{r: w.r, v: v}
		if w.externalClient {
			event.isInitialEvent, event.clientWatch = initial, w.ctx
		}
		return w.send(kind, event)
	}
	// A registry's decorator only changes objects that were written long ago, so upstream skips it for live events too.
	f, err := w.r.decodedRepresentation(v)
	if err != nil {
		return err
	}
	if w.externalClient {
		w.r.cacheDecoded(v, f)
	}
	return w.send(kind, f.object.DeepCopyObject())
}

func (w *watcher) sendBookmark(rev int64, endsState bool, omitted []byte) error {
	o := w.r.c.New()
	if err := w.r.Versioner().UpdateObject(o, uint64(rev)); err != nil {
		return err
	}
	if endsState {
		if err := annotateOmitted(o, omitted); err != nil {
			return err
		}
		if err := storage.AnnotateInitialEventsEndBookmark(o); err != nil {
			return err
		}
	}
	if w.informer != nil {
		var err error
		if o, err = w.informer.bookmark(w.r, o); err != nil {
			return err
		}
	}
	return w.send(watch.Bookmark, o)
}

// behindCompaction tells whether the oldest change that has not been sent is compacted. The store no longer holds its bytes,
// so a slow client would keep memory alive that no quota counts.
func (w *watcher) behindCompaction() bool {
	oldest := w.sendingRev
	if oldest == 0 {
		w.mu.Lock()
		if len(w.queue) > 0 {
			oldest = w.queue[0].rev
		}
		w.mu.Unlock()
	}
	return oldest != 0 && oldest < w.r.c.Store.CompactRevision()
}

func (w *watcher) send(kind watch.EventType, o runtime.Object) error {
	if w.ctx.Err() != nil {
		return errClosed
	}
	if w.stream != nil {
		return w.sendToStream(kind, o)
	}
	if err := w.sendToChannel(watch.Event{Type: kind, Object: o}); err != nil {
		return err
	}
	w.sentEvents++
	return nil
}

func (w *watcher) sendToChannel(e watch.Event) error {
	select {
	case w.out <- e:
		return nil
	default:
	}
	// A transaction of the etcd API can change several objects. A client resumes after the revision of its last event, so
	// ending the watch here would make a cache of this process miss the other changes permanently.
	if !w.externalClient && w.sentRev != 0 && w.sentRev == w.sendingRev {
		select {
		case w.out <- e:
			return nil
		case <-w.ctx.Done():
			return errClosed
		}
	}
	if e.Type != watch.Error && w.behindCompaction() {
		w.r.metrics.terminatedWatchers.Inc()
		return errClosed
	}
	stalled := time.NewTimer(w.currentStallTimeout())
	defer stalled.Stop()
	select {
	case w.out <- e:
		return nil
	case <-stalled.C:
		w.r.metrics.terminatedWatchers.Inc()
	case <-w.ctx.Done():
	}
	return errClosed
}

// currentStallTimeout returns how long to wait for room in out, which is full. The timeout is longer until the backlog is
// sent and the handler has read an event. When many watches start at once, it is the server that keeps their handlers
// waiting, and closing them would only add to its load. A client that is cut off in the initial state must also start over.
func (w *watcher) currentStallTimeout() time.Duration {
	if w.inBacklog || w.sentEvents <= eventBufferSize {
		return startStallTimeout
	}
	return stallTimeout
}

func (w *watcher) sendToStream(kind watch.EventType, o runtime.Object) error {
	if err := w.stream.add(kind, o); err != nil || !w.stream.buffer.isFull() {
		return err
	}
	if kind != watch.Error && w.behindCompaction() {
		w.r.metrics.terminatedWatchers.Inc()
		return errClosed
	}
	return w.stream.flush()
}
