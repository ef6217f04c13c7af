package objects

import (
	"context"
	"net/http"

	"k8s.io/apimachinery/pkg/watch"
	"k8s.io/apiserver/pkg/endpoints/responsewriter"
)

type batchingWriterKey struct{}

// BatchFlushes wraps the handler of a watch, so that events are buffered and not flushed while more are ready.
// Upstream's handler also postpones its flushes, except for a resource whose registry has a decorator: the decorator passes
// the events on through an unbuffered channel.
func BatchFlushes(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if flusher, ok := w.(http.Flusher); ok {
			b := &batchingWriter{ResponseWriter: w, flusher: flusher}
			defer b.drain()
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
	buffer  eventBuffer
	err     error // of the first failed write of the buffer
}

func (b *batchingWriter) Unwrap() http.ResponseWriter { return b.ResponseWriter }

func (b *batchingWriter) Write(p []byte) (int, error) {
	writeDirectly := len(p) >= eventWriteSize || len(b.events) == 0 && b.buffer.isEmpty()
	if writeDirectly || b.buffer.isFull() {
		b.drain()
	}
	switch {
	case b.err != nil:
		return 0, b.err
	case writeDirectly:
		return b.ResponseWriter.Write(p)
	}
	data := b.buffer.acquire()
	*data = append(*data, p...)
	return len(p), nil
}

func (b *batchingWriter) drain() {
	if err := b.buffer.drainTo(b.ResponseWriter); err != nil {
		b.err = err
	}
}

func (b *batchingWriter) Flush() {
	if len(b.events) == 0 {
		b.drain()
		b.flusher.Flush()
	}
}

// registerEventsForBatching tells the writer of BatchFlushes, if the request has one, where its events wait.
func registerEventsForBatching(ctx context.Context, events <-chan watch.Event) {
	if b, ok := ctx.Value(batchingWriterKey{}).(*batchingWriter); ok {
		b.events = events
	}
}
