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
	// chunkSize is the size of each write. It is large because every write waits for the connection's goroutine.
	chunkSize = 256 << 10
	// compressionThresholdBytes is upstream's size threshold for compressing a response, if the client accepts that.
	compressionThresholdBytes = 128 << 10
)

var (
	chunkPool      = sync.Pool{New: func() any { return new(make([]byte, 0, chunkSize+chunkSize/4)) }}
	compressorPool = sync.Pool{New: func() any {
		w, _ := gzip.NewWriterLevel(nil, gzip.BestSpeed) // the level is valid
		return w
	}}
)

// writer passes a response through unchanged, unless the storage has registered items for it.
type writer struct {
	http.ResponseWriter
	request    *http.Request
	info       *request.RequestInfo
	items      Items
	conversion Conversion

	buffering        bool   // the response is an empty list that is not complete yet
	encodedEmptyList []byte // the part of the empty list that has been written
}

func (w *writer) Unwrap() http.ResponseWriter { return w.ResponseWriter }

func (w *writer) WriteHeader(code int) {
	if w.buffering = w.items != nil && code == http.StatusOK; !w.buffering {
		w.ResponseWriter.WriteHeader(code)
	}
}

// Write adds the size of the items to the count that it returns for the last piece of the list, so the count can exceed
// len(p). The response size metric sums these counts, and the JSON and protobuf encoders ignore them. The CBOR encoder
// checks the count, so for CBOR the metric omits the items.
func (w *writer) Write(p []byte) (int, error) {
	if !w.buffering {
		return w.ResponseWriter.Write(p)
	}
	mediaType := w.Header().Get("Content-Type")
	l, known := layouts[mediaType]
	if !known {
		w.abort(fmt.Errorf("cannot splice list items into media type %s", mediaType))
	}
	if w.encodedEmptyList = append(w.encodedEmptyList, p...); !l.isComplete(w.encodedEmptyList) {
		return len(p), nil
	}
	w.buffering = false
	out := &countingWriter{w: w.ResponseWriter}
	err := w.writeSplicedList(out, l, w.format(mediaType))
	if out.err != nil {
		return 0, out.err // the client has disconnected
	}
	if err != nil {
		w.abort(err)
	}
	if mediaType == runtime.ContentTypeCBOR {
		return len(p), nil
	}
	return max(len(p), out.n-(len(w.encodedEmptyList)-len(p))), nil
}

func (w *writer) format(mediaType string) *Format {
	return newFormat(mediaType, schema.GroupVersion{Group: w.info.APIGroup, Version: w.info.APIVersion}, w.conversion)
}

// abort resets the stream, so that no client mistakes a partial list for a complete one.
func (w *writer) abort(err error) {
	slog.Error("aborted a list response", "path", w.request.URL.Path, "err", err)
	panic(http.ErrAbortHandler)
}

func (w *writer) writeSplicedList(out io.Writer, l layout, format *Format) error {
	head, end, err := l.splitAroundItems(w.encodedEmptyList, w.items, format)
	if err != nil {
		return err
	}
	pooled := chunkPool.Get().(*[]byte)
	defer chunkPool.Put(pooled)
	b := append((*pooled)[:0], head...)
	var zipped *gzip.Writer
	for i, n, began := 0, w.items.Len(), false; i < n; i++ {
		if b, err = l.itemPrefix(b, w.items, i, format); err != nil {
			return err
		}
		if b, err = w.items.Append(b, i, format); err != nil {
			return err
		}
		if i == n-1 {
			b = append(b, end...)
		} else if len(b) < chunkSize {
			continue
		}
		if !began && len(b) > compressionThresholdBytes && responsewriters.ContentEncodingSupported(w.request, features.APIResponseCompression) == "gzip" {
			w.Header().Set("Content-Encoding", "gzip")
			w.Header().Add("Vary", "Accept-Encoding")
			zipped = compressorPool.Get().(*gzip.Writer)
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
	compressorPool.Put(zipped)
	return err
}

// countingWriter records the number of bytes written and the last write error.
type countingWriter struct {
	w   io.Writer
	n   int
	err error
}

func (c *countingWriter) Write(p []byte) (n int, err error) {
	n, c.err = c.w.Write(p)
	c.n += n
	return n, c.err
}
