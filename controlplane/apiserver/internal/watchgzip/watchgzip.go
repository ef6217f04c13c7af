// Package watchgzip compresses a watch event once for all informers that receive it.
//
// Upstream compresses an informer's watch as a series of gzip members, one for each flush. After the initial state, a member
// is usually one event, and compressing it costs more than sending it. This package writes the same series, and shares the
// members that have equal content.
package watchgzip

import (
	"bytes"
	"hash/maphash"
	"net/http"
	"sync"
	"weak"

	"github.com/klauspost/compress/gzip"
	"k8s.io/apiserver/pkg/endpoints/handlers/responsewriters"
	"k8s.io/apiserver/pkg/endpoints/responsewriter"
	"k8s.io/apiserver/pkg/features"
)

// maxSharedBytes is the largest content of a shared member. Longer ones are compressed while they are written.
const maxSharedBytes = 64 << 10

var (
	buffers     = sync.Pool{New: func() any { return new(bytes.Buffer) }}
	compressors = sync.Pool{New: func() any {
		w, _ := gzip.NewWriterLevel(nil, gzip.BestSpeed) // the level is valid
		return w
	}}
)

// Middleware compresses the watches that upstream would compress. It must be given only watch requests.
func Middleware(next http.Handler) http.Handler {
	members := &memberCache{seed: maphash.MakeSeed()}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		flusher, canFlush := w.(http.Flusher)
		if !canFlush || !isCompressed(r) {
			next.ServeHTTP(w, r)
			return
		}
		r.Header.Del("Accept-Encoding")
		compressing := &writer{ResponseWriter: w, flusher: flusher, members: members}
		next.ServeHTTP(responsewriter.WrapForHTTP1Or2(compressing), r)
		_ = compressing.endMember() // An error means that the client has gone.
	})
}

func isCompressed(r *http.Request) bool {
	if responsewriters.ContentEncodingSupported(r, features.WatchListCompression) != "gzip" || r.Header.Get("Upgrade") != "" {
		return false
	}
	query := r.URL.Query()
	return query.Get("sendInitialEvents") == "true" && query.Get("allowWatchBookmarks") == "true"
}

// writer compresses a successful response. Between flushes, it has either pending or stream.
type writer struct {
	http.ResponseWriter
	flusher http.Flusher
	members *memberCache

	enabled bool
	pending *bytes.Buffer
	stream  *gzip.Writer
	err     error // of the last flush
}

func (w *writer) Unwrap() http.ResponseWriter { return w.ResponseWriter }

func (w *writer) WriteHeader(code int) {
	if code == http.StatusOK && w.Header().Get("Content-Encoding") == "" {
		w.enabled = true
		w.Header().Set("Content-Encoding", "gzip")
		w.Header().Add("Vary", "Accept-Encoding")
		w.Header().Del("Content-Length") // An aggregated server may have sent one.
	}
	w.ResponseWriter.WriteHeader(code)
}

func (w *writer) Write(p []byte) (int, error) {
	switch {
	case !w.enabled:
		return w.ResponseWriter.Write(p)
	case w.err != nil:
		return 0, w.err
	case w.stream != nil:
		return w.stream.Write(p)
	case w.pending == nil:
		w.pending = buffers.Get().(*bytes.Buffer)
	}
	if w.pending.Len()+len(p) <= maxSharedBytes {
		return w.pending.Write(p)
	}
	defer w.releasePending()
	w.stream = compressors.Get().(*gzip.Writer)
	w.stream.Reset(w.ResponseWriter)
	if _, err := w.stream.Write(w.pending.Bytes()); err != nil {
		return 0, err
	}
	return w.stream.Write(p)
}

func (w *writer) Flush() {
	if err := w.endMember(); err != nil {
		w.err = err
		return
	}
	w.flusher.Flush()
}

// endMember writes all that is buffered, so that an idle watch holds no buffer and no compressor.
func (w *writer) endMember() error {
	if stream := w.stream; stream != nil {
		w.stream = nil
		return closeCompressor(stream)
	}
	if w.pending == nil {
		return nil
	}
	compressed, err := w.members.compress(w.pending.Bytes())
	w.releasePending()
	if err != nil {
		return err
	}
	_, err = w.ResponseWriter.Write(compressed)
	return err
}

func (w *writer) releasePending() {
	w.pending.Reset()
	buffers.Put(w.pending)
	w.pending = nil
}

func closeCompressor(c *gzip.Writer) error {
	defer compressors.Put(c)
	defer c.Reset(nil)
	// Go's client would otherwise hold the end of this member back until the next one begins.
	if err := c.Flush(); err != nil {
		return err
	}
	return c.Close()
}

// member is immutable.
type member struct{ content, compressed []byte }

// memberCache holds recent members until the next garbage collection.
type memberCache struct {
	seed  maphash.Seed
	slots [256]struct {
		mu     sync.Mutex // held while compressing, because the other watches get the event at the same time
		latest weak.Pointer[member]
	}
}

// compress returns a gzip member, which must not be modified.
func (c *memberCache) compress(content []byte) ([]byte, error) {
	slot := &c.slots[maphash.Bytes(c.seed, content)%uint64(len(c.slots))]
	slot.mu.Lock()
	defer slot.mu.Unlock()
	if m := slot.latest.Value(); m != nil && bytes.Equal(m.content, content) {
		return m.compressed, nil
	}
	var compressed bytes.Buffer
	compressor := compressors.Get().(*gzip.Writer)
	compressor.Reset(&compressed)
	if _, err := compressor.Write(content); err != nil {
		return nil, err
	}
	if err := closeCompressor(compressor); err != nil {
		return nil, err
	}
	slot.latest = weak.Make(&member{content: bytes.Clone(content), compressed: compressed.Bytes()})
	return compressed.Bytes(), nil
}
