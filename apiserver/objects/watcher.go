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
	// A watch is ended when its client has taken no event for stall, or when it is behind by maxBehind changes or by more
	// than the store's history. The client goes on from the last event that it has; amid the state it has to begin again,
	// and so has more time.
	stall        = 5 * time.Second
	stallInState = 30 * time.Second
	maxBehind    = 1 << 17
	// buffered events let the handler flush once for many.
	buffered = 16
	// A bookmark comes each bookmarkEvery, and one lastBookmark before the watch's time is over, as from upstream.
	bookmarkEvery = time.Minute
	lastBookmark  = 2 * time.Second
)

// watcher is one watch. It has a goroutine only while it has something to send.
type watcher struct {
	r        *Resource
	span     span
	selector storage.SelectionPredicate
	outside  bool // the client is not of this process
	ctx      context.Context
	cancel   context.CancelFunc
	out      chan watch.Event

	// Set before start.
	after      int64 // changes up to this revision are not for it
	value      string
	byValue    bool       // it is found by value, not by its key
	state      []*version // to be sent first
	marksState bool       // with a bookmark at its end
	missed     []*change  // then these, which are of the whole resource

	sending int64 // revision of the change that run is sending; 0 during the state

	mu       sync.Mutex
	queue    []*change
	running  bool // or not started yet, or closed
	finished bool // nothing comes after the queue but err
	err      error
	bookmark *time.Timer
}

func newWatcher(ctx context.Context, r *Resource, s span, p storage.SelectionPredicate) *watcher {
	w := &watcher{r: r, span: s, selector: p, outside: !inProcess(ctx), out: make(chan watch.Event, buffered), running: true}
	w.ctx, w.cancel = context.WithCancel(ctx)
	return w
}

func (w *watcher) ResultChan() <-chan watch.Event { return w.out }
func (w *watcher) Stop()                          { w.cancel() }

func (w *watcher) start() {
	deserted := func() bool { return false }
	cutOff := deserted
	if w.outside {
		deserted = context.AfterFunc(w.r.c.Led(), w.cancel)
		cutOff = context.AfterFunc(w.r.watchable(), w.cancel)
	}
	w.planBookmark()
	context.AfterFunc(w.ctx, func() {
		deserted()
		cutOff()
		w.r.mu.Lock()
		defer w.r.mu.Unlock()
		w.r.end(w, nil)
	})
	go w.run(w.sendPast)
}

func (w *watcher) planBookmark() {
	in := bookmarkEvery
	if deadline, ok := w.ctx.Deadline(); ok {
		in = min(in, time.Until(deadline)-lastBookmark)
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if !w.selector.AllowWatchBookmarks || w.finished || in <= 0 {
		return
	}
	w.bookmark = time.AfterFunc(in, func() {
		w.r.mu.Lock()
		if w.r.advance() == nil && w.r.rev >= w.after {
			w.push(&change{rev: w.r.rev})
		}
		w.r.mu.Unlock()
		w.planBookmark()
	})
}

// push queues c, and says no if there is no room.
func (w *watcher) push(c *change) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.finished {
		return true
	}
	if len(w.queue) >= maxBehind {
		return false
	}
	w.queue = append(w.queue, c)
	w.wake()
	return true
}

// finish ends the watch after what is queued, with err if that is not nil.
func (w *watcher) finish(err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.finished {
		return
	}
	w.finished, w.err = true, err
	if w.bookmark != nil {
		w.bookmark.Stop()
	}
	w.wake()
}

// wake is called with mu held.
func (w *watcher) wake() {
	if !w.running {
		w.running = true
		go w.run(nil)
	}
}

// errOver ends a watch without a word.
var errOver = errors.New("the watch is over")

// run sends what first does, if that is not nil, and then the queue until it is empty.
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
				if cap(batch) <= buffered {
					w.queue = batch[:0]
				}
				w.mu.Unlock()
				return
			}
			if err = w.err; err == nil {
				err = errOver
			}
		}
		batch, w.queue = w.queue, nil
		w.mu.Unlock()
		for i := 0; i < len(batch) && err == nil; i++ {
			err = w.sendChange(batch[i], false)
			batch[i] = nil
		}
	}
	if !errors.Is(err, errOver) {
		var status apierrors.APIStatus
		if !errors.As(err, &status) {
			status = apierrors.NewInternalError(err)
		}
		_ = w.send(watch.Error, new(status.Status()), false) // it ends either way
	}
	w.cancel()
	w.finish(nil)
	w.mu.Lock()
	w.queue = nil // the client's handler may hold the watcher for a long time yet
	w.mu.Unlock()
	close(w.out)
}

// sendPast sends the state and the changes that were there when the watch began.
func (w *watcher) sendPast() error {
	defer flowcontrol.WatchInitialized(w.ctx)
	state, missed := w.state, w.missed
	w.state, w.missed = nil, nil
	w.r.meters.initial.Add(float64(len(state)))
	for _, v := range state {
		ok, err := w.selects(v)
		if err == nil && ok {
			err = w.sendVersion(watch.Added, v, true, true)
		}
		if err != nil {
			return err
		}
	}
	if w.marksState {
		if err := w.sendBookmark(w.after, true); err != nil {
			return err
		}
	}
	for _, c := range missed {
		if err := w.sendChange(c, true); err != nil {
			return err
		}
	}
	return nil
}

// selects says whether v, which may be nil, is among what is watched.
func (w *watcher) selects(v *version) (bool, error) {
	if v == nil || !w.span.has(keyOf(v.kv)) {
		return false, nil
	}
	if a := v.attributes.Load(); a != nil && w.byValue && a.trigger != w.value {
		return false, nil
	}
	if w.ctx.Err() != nil {
		return false, errOver
	}
	return w.r.matches(&w.selector, v)
}

func (w *watcher) sendChange(c *change, past bool) (err error) {
	w.sending = c.rev
	if c.now == nil && c.before == nil {
		return w.sendBookmark(c.rev, false)
	}
	defer func() {
		if err != nil && !errors.Is(err, errOver) {
			err = unreadable(err)
		}
	}()
	is, err := w.selects(c.now)
	if err != nil {
		return err
	}
	was := c.before != nil
	if !is || !w.selector.Empty() { // else the earlier version need not be looked at
		if was, err = w.selects(c.before); err != nil {
			return err
		}
	}
	switch {
	case is && was:
		return w.sendVersion(watch.Modified, c.now, past, false)
	case is:
		return w.sendVersion(watch.Added, c.now, past, false)
	case was:
		c.once.Do(func() {
			c.gone = &version{kv: c.before.kv, rev: c.rev, passed: true}
			c.gone.asStored.Store(c.before.asStored.Load()) // without the size: it is in no list
		})
		if c.gone.asStored.Load() == nil { // an encoder that fails cannot tell the client
			if _, err := w.r.decoded(c.gone); err != nil {
				return err
			}
		}
		return w.sendVersion(watch.Deleted, c.gone, past, false)
	}
	return nil
}

func (w *watcher) sendVersion(kind watch.EventType, v *version, past, initial bool) error {
	if !past || !w.r.c.Decorated {
		return w.send(kind, &eventObject{r: w.r, v: v, initial: initial && w.outside}, initial)
	}
	// Only what was written long ago is changed by a registry's decorator, so that upstream spares it the live events too.
	f, err := w.r.decoded(v)
	if err != nil {
		return err
	}
	if w.outside {
		w.r.keepDecoded(v, f)
	}
	return w.send(kind, f.object.DeepCopyObject(), initial)
}

func (w *watcher) sendBookmark(rev int64, endsState bool) error {
	o := w.r.c.New()
	if err := w.r.Versioner().UpdateObject(o, uint64(rev)); err != nil {
		return err
	}
	if endsState {
		if err := storage.AnnotateInitialEventsEndBookmark(o); err != nil {
			return err
		}
	}
	return w.send(watch.Bookmark, o, endsState)
}

// behindCompaction tells whether the oldest change that has not been sent is compacted. The store no longer holds its bytes,
// so a slow client would keep memory alive that no quota counts.
func (w *watcher) behindCompaction() bool {
	oldest := w.sending
	if oldest == 0 {
		w.mu.Lock()
		if len(w.queue) > 0 {
			oldest = w.queue[0].rev
		}
		w.mu.Unlock()
	}
	return oldest != 0 && oldest < w.r.c.Store.CompactRevision()
}

func (w *watcher) send(kind watch.EventType, o runtime.Object, ofState bool) error {
	if w.ctx.Err() != nil {
		return errOver
	}
	e := watch.Event{Type: kind, Object: o}
	select {
	case w.out <- e:
		return nil
	default:
	}
	if kind != watch.Error && w.behindCompaction() {
		w.r.meters.terminated.Inc()
		return errOver
	}
	patience := stall
	if ofState {
		patience = stallInState
	}
	stalled := time.NewTimer(patience)
	defer stalled.Stop()
	select {
	case w.out <- e:
		return nil
	case <-stalled.C:
		w.r.meters.terminated.Inc()
	case <-w.ctx.Done():
	}
	return errOver
}
