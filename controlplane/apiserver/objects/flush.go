package objects

import (
	"context"
	"net/http"

	"k8s.io/apimachinery/pkg/watch"
	"k8s.io/apiserver/pkg/endpoints/responsewriter"
)

type batchingWriterKey struct{}

// BatchFlushes wraps the handler of a watch, so that the response is not flushed while more events are ready. Upstream's
// handler does that itself, except for a resource whose registry has a decorator: the decorator passes the events on
// through an unbuffered channel.
func BatchFlushes(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if flusher, ok := w.(http.Flusher); ok {
			b := &batchingWriter{ResponseWriter: w, flusher: flusher}
			w, r = responsewriter.WrapForHTTP1Or2(b), r.WithContext(context.WithValue(r.Context(), batchingWriterKey{}, b))
		}
		next.ServeHTTP(w, r)
	})
}

// batchingWriter skips a flush if another event, and therefore another flush, is certain to follow.
type batchingWriter struct {
	http.ResponseWriter
	flusher http.Flusher
	events  <-chan watch.Event
}

func (b *batchingWriter) Unwrap() http.ResponseWriter { return b.ResponseWriter }

func (b *batchingWriter) Flush() {
	if len(b.events) == 0 {
		b.flusher.Flush()
	}
}

// registerEventsForBatching tells the writer of BatchFlushes, if the request has one, where its events wait.
func registerEventsForBatching(ctx context.Context, events <-chan watch.Event) {
	if b, ok := ctx.Value(batchingWriterKey{}).(*batchingWriter); ok {
		b.events = events
	}
}
