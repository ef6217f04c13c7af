package objects

import (
	"context"
	"io"
	"net/http"
	"strconv"
	"strings"
	"time"

	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/watch"
	"k8s.io/apiserver/pkg/endpoints/request"
	"k8s.io/apiserver/pkg/storage"
)

// WatchHandoff lets a watch continue without upstream's handler, whose stack and encoders are most of the memory of an
// open watch. The handler sends the headers, the initial state and the missed changes, and returns. Resume then continues
// the same response from that revision, as if the client had resumed the watch.
type WatchHandoff struct {
	version schema.GroupVersion

	resource *Resource
	keys     keyRange
	selector storage.SelectionPredicate
	deadline time.Time
	rev      int64 // the backlog ends at this revision
	ready    bool
}

type handoffKey struct{}

// WithWatchHandoff prepares a watch request for a handoff, which rules out compression. It returns r and nil if the
// response could be anything other than whole objects in JSON or protobuf.
func WithWatchHandoff(r *http.Request, info *request.RequestInfo) (*http.Request, *WatchHandoff) {
	for clause := range strings.SplitSeq(r.Header.Get("Accept"), ",") {
		switch strings.TrimSpace(clause) {
		case "", "*/*", runtime.ContentTypeJSON, runtime.ContentTypeProtobuf:
		default:
			return r, nil
		}
	}
	r.Header.Del("Accept-Encoding")
	h := &WatchHandoff{version: schema.GroupVersion{Group: info.APIGroup, Version: info.APIVersion}}
	return r.WithContext(context.WithValue(r.Context(), handoffKey{}, h)), h
}

// Ready reports whether the watch has to be resumed. It may be called once the handler has returned.
func (h *WatchHandoff) Ready() bool { return h.ready }

// Resume writes the remaining events to the response in the background, until ctx ends, stop is called or the watch ends.
// No value is sent on ended. It is closed after the last write, and the HTTP handler must not return before that.
func (h *WatchHandoff) Resume(ctx context.Context, response http.ResponseWriter) (ended <-chan watch.Event, stop func()) {
	ctx, cancel := context.WithDeadline(ctx, h.deadline)
	return h.resume(ctx, cancel, response).out, cancel
}

func (h *WatchHandoff) resume(ctx context.Context, cancel context.CancelFunc, response http.ResponseWriter) *watcher {
	r := h.resource
	w := &watcher{r: r, keys: h.keys, selector: h.selector, externalClient: true, out: make(chan watch.Event), running: true}
	w.stream = newEventStream(response, r.eventEncoderFor(h.version, response.Header().Get("Content-Type")))
	w.ctx, w.cancel = ctx, cancel
	if err := r.registerWatcher(w.ctx, w, h.rev, storage.ListOptions{ResourceVersion: strconv.FormatInt(h.rev, 10)}); err != nil {
		w.finish(err)
	}
	w.start()
	return w
}

// handOff ends a watcher that has sent its backlog, if its request has a WatchHandoff. Otherwise it returns nil.
func (w *watcher) handOff() error {
	h, requested := w.ctx.Value(handoffKey{}).(*WatchHandoff)
	deadline, hasDeadline := w.ctx.Deadline()
	w.mu.Lock()
	finished := w.finished
	w.mu.Unlock()
	if !requested || !hasDeadline || finished || w.r.scheme == nil && !w.r.isCustom() {
		return nil
	}
	h.resource, h.keys, h.selector, h.deadline, h.rev = w.r, w.keys, w.selector, deadline, w.backlogEndRev
	_ = w.send(watch.Modified, handoffMarker{h}) // If this fails, the response ends and the client resumes by itself.
	return errClosed
}

// handoffMarker is the object of the last event that upstream's handler gets. Its encoding is empty. The handler reaches
// it only if it has written all earlier events, so a handoff cannot skip an event.
type handoffMarker struct{ handoff *WatchHandoff }

var _ runtime.CacheableObject = handoffMarker{}

func (m handoffMarker) CacheEncode(runtime.Identifier, func(runtime.Object, io.Writer) error, io.Writer) error {
	m.handoff.ready = true
	return nil
}

func (m handoffMarker) GetObject() runtime.Object        { return m }
func (m handoffMarker) DeepCopyObject() runtime.Object   { return m }
func (m handoffMarker) GetObjectKind() schema.ObjectKind { return schema.EmptyObjectKind }
