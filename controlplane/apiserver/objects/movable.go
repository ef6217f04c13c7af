package objects

import (
	"context"
	"net/http"
	"time"

	"k8s.io/apimachinery/pkg/watch"

	"github.com/tripod-cluster/tripod/internal/kube/watchmux"
)

// ResumeMovable is like Resume, for a watch that can move to a node's session and outlast its request. Until it has moved,
// the caller must stop it when the request ends and at the deadline.
func (h *WatchHandoff) ResumeMovable(response http.ResponseWriter) (source watchmux.Source, ended <-chan watch.Event, deadline time.Time) {
	ctx, cancel := context.WithCancel(context.Background())
	w := h.resume(ctx, cancel, response)
	return w, w.out, h.deadline
}

// MoveTo implements watchmux.Source. A watch moves only between writes, so the response has all earlier events.
func (w *watcher) MoveTo(out *watchmux.Writer) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.running {
		return false
	}
	w.stream.response, w.stream.session = nil, out
	if w.bookmarkTimer != nil {
		w.bookmarkTimer.Stop()
		w.bookmarkTimer = nil
	}
	return true
}

// Refresh implements watchmux.Source. An idle watch writes its bookmark in the caller's goroutine.
func (w *watcher) Refresh() {
	if !w.selector.AllowWatchBookmarks {
		return
	}
	if rev, claimed := w.claimOrQueueBookmark(); claimed {
		w.run(func() error {
			if err := w.sendBookmark(rev, false, nil); err != nil {
				return err
			}
			return w.stream.buffer.drainTo(w.stream.session)
		})
	}
}

// claimOrQueueBookmark makes the caller the sending goroutine of a watch that has sent all changes up to rev. A busy watch
// gets a bookmark in its queue instead.
func (w *watcher) claimOrQueueBookmark() (rev int64, claimed bool) {
	w.r.mu.Lock()
	defer w.r.mu.Unlock()
	if w.r.catchUpWithStore() != nil || w.r.rev < w.startAfterRev {
		return 0, false
	}
	w.mu.Lock()
	if claimed = !w.running && len(w.queue) == 0; claimed {
		w.running = true
	}
	w.mu.Unlock()
	if !claimed {
		w.enqueueChange(&change{rev: w.r.rev})
		w.sendQueued()
	}
	return w.r.rev, claimed
}
