package splice

import (
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"sync"

	"github.com/klauspost/compress/gzip"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apiserver/pkg/endpoints/handlers/responsewriters"
	"k8s.io/apiserver/pkg/endpoints/request"
	"k8s.io/apiserver/pkg/features"
)

const (
	// chunk is what is written at a time: each write is handed to the connection's goroutine and waited for.
	chunk = 256 << 10
	// compressAbove is upstream's size from which an answer is compressed for who accepts that.
	compressAbove = 128 << 10
)

var (
	chunks      = sync.Pool{New: func() any { return new(make([]byte, 0, chunk+chunk/4)) }}
	compressors = sync.Pool{New: func() any {
		w, _ := gzip.NewWriterLevel(nil, gzip.BestSpeed) // the level is valid
		return w
	}}
)

// writer passes an answer on as it is, unless the storage has left items for it.
type writer struct {
	http.ResponseWriter
	request *http.Request
	info    *request.RequestInfo
	items   Items

	holds bool   // the answer is a list without items, and has not come whole yet
	empty []byte // what has come of it
}

func (w *writer) Unwrap() http.ResponseWriter { return w.ResponseWriter }

func (w *writer) WriteHeader(code int) {
	if w.holds = w.items != nil && code == http.StatusOK; !w.holds {
		w.ResponseWriter.WriteHeader(code)
	}
}

// Write counts the items with the last piece of the list, though that is more than it was given: the metric of the answer's
// size is the sum of these numbers, and the encoders of JSON and protobuf do not look at them. That of CBOR does, so that the
// metric lacks the items there.
func (w *writer) Write(p []byte) (int, error) {
	if !w.holds {
		return w.ResponseWriter.Write(p)
	}
	mediaType := w.Header().Get("Content-Type")
	l, known := layouts[mediaType]
	if !known {
		w.abort(fmt.Errorf("items cannot be put into %s", mediaType))
	}
	if w.empty = append(w.empty, p...); !l.whole(w.empty) {
		return len(p), nil
	}
	w.holds = false
	gv := schema.GroupVersion{Group: w.info.APIGroup, Version: w.info.APIVersion}
	out := &counter{w: w.ResponseWriter}
	err := w.send(out, l, &Format{MediaType: mediaType, Version: gv, APIVersion: gv.String(), Name: mediaType + " " + gv.String()})
	if out.err != nil {
		return 0, out.err // the client has left
	}
	if err != nil {
		w.abort(err)
	}
	if mediaType == runtime.ContentTypeCBOR {
		return len(p), nil
	}
	return max(len(p), out.n-(len(w.empty)-len(p))), nil
}

// abort breaks the stream, so that no client takes a part of the list for all of it.
func (w *writer) abort(err error) {
	slog.Error("a list was broken off", "path", w.request.URL.Path, "err", err)
	panic(http.ErrAbortHandler)
}

func (w *writer) send(out io.Writer, l layout, as *Format) error {
	head, end, err := l.cut(w.empty, w.items, as)
	if err != nil {
		return err
	}
	pooled := chunks.Get().(*[]byte)
	defer chunks.Put(pooled)
	b := append((*pooled)[:0], head...)
	var zipped *gzip.Writer
	for i, n, began := 0, w.items.Len(), false; i < n; i++ {
		if b, err = l.lead(b, w.items, i, as); err != nil {
			return err
		}
		if b, err = w.items.Append(b, i, as); err != nil {
			return err
		}
		if i == n-1 {
			b = append(b, end...)
		} else if len(b) < chunk {
			continue
		}
		if !began && len(b) > compressAbove && responsewriters.ContentEncodingSupported(w.request, features.APIResponseCompression) == "gzip" {
			w.Header().Set("Content-Encoding", "gzip")
			w.Header().Add("Vary", "Accept-Encoding")
			zipped = compressors.Get().(*gzip.Writer)
			zipped.Reset(out)
			out = zipped
		}
		if !began {
			began = true
			w.ResponseWriter.WriteHeader(http.StatusOK)
		}
		if _, err := out.Write(b); err != nil {
			return err
		}
		b = b[:0]
	}
	if zipped == nil {
		return nil
	}
	err = zipped.Close()
	zipped.Reset(nil)
	compressors.Put(zipped)
	return err
}

// counter knows what was sent, and what the connection said.
type counter struct {
	w   io.Writer
	n   int
	err error
}

func (c *counter) Write(p []byte) (n int, err error) {
	n, c.err = c.w.Write(p)
	c.n += n
	return n, c.err
}
