package openapidocs

import (
	"bytes"
	"compress/gzip"
	"errors"
	"io"
	"maps"
	"net/http"
	"strings"
	"sync"
	"time"
	"weak"

	"k8s.io/apiserver/pkg/endpoints/handlers/responsewriters"
	"k8s.io/apiserver/pkg/features"
)

// document is an immutable, compressed response body.
type document struct {
	mediaType  string
	etag       string // with its quotes
	built      time.Time
	size       int    // before compression
	compressed []byte // with gzip

	mu sync.Mutex
	// content is shared by the clients without gzip, and is garbage collected when none reads it.
	content weak.Pointer[bytes.Reader]
}

func newDocument(mediaType, etag string, content []byte) (*document, error) {
	var compressed bytes.Buffer
	w, err := gzip.NewWriterLevel(&compressed, gzip.BestSpeed)
	if err != nil {
		return nil, err
	}
	_, err = w.Write(content)
	if err := errors.Join(err, w.Close()); err != nil {
		return nil, err
	}
	return &document{mediaType: mediaType, etag: etag, built: time.Now(), size: len(content), compressed: bytes.Clone(compressed.Bytes())}, nil
}

// open returns the content. It is decompressed only if it is read.
func (d *document) open() io.ReadSeeker {
	return io.NewSectionReader(lazyReader(sync.OnceValues(d.decompress)), 0, int64(d.size))
}

// decompress returns a shared reader, of which only ReadAt may be called.
func (d *document) decompress() (*bytes.Reader, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if shared := d.content.Value(); shared != nil {
		return shared, nil
	}
	stream, err := gzip.NewReader(bytes.NewReader(d.compressed))
	if err != nil {
		return nil, err
	}
	content := make([]byte, d.size)
	if _, err := io.ReadFull(stream, content); err != nil {
		return nil, err
	}
	shared := bytes.NewReader(content)
	d.content = weak.Make(shared)
	return shared, nil
}

// lazyReader is an io.ReaderAt that gets its content when it is read.
type lazyReader func() (*bytes.Reader, error)

func (load lazyReader) ReadAt(p []byte, offset int64) (int, error) {
	content, err := load()
	if err != nil {
		return 0, err
	}
	return content.ReadAt(p, offset)
}

// serve answers with the document that load returns. It sends header only if load succeeds.
func serve(w http.ResponseWriter, r *http.Request, load func() (*document, error), header http.Header) {
	d, err := load()
	if err != nil {
		http.Error(w, "cannot build the OpenAPI document: "+err.Error(), http.StatusInternalServerError)
		return
	}
	if strings.Contains(r.Header.Get("Range"), ",") { // No client needs several ranges, so send everything once.
		r = r.Clone(r.Context())
		r.Header.Del("Range")
	}
	maps.Copy(w.Header(), header)
	w.Header().Set("Content-Type", d.mediaType)
	w.Header().Set("Etag", d.etag)
	w.Header().Add("Vary", "Accept-Encoding")
	// Both encodings have one ETag, so a range must always refer to the uncompressed content.
	if r.Header.Get("Range") != "" || responsewriters.ContentEncodingSupported(r, features.APIResponseCompression) != "gzip" {
		http.ServeContent(w, r, "", d.built, d.open())
		return
	}
	w.Header().Set("Content-Encoding", "gzip")
	http.ServeContent(w, r, "", d.built, bytes.NewReader(d.compressed))
}
