package openapidocs

import (
	"bytes"
	"compress/flate"
	"errors"
	"io"
	"maps"
	"net/http"
	"strings"
	"time"
)

// document is an immutable, compressed response body.
type document struct {
	mediaType  string
	etag       string // with its quotes
	built      time.Time
	size       int // before compression
	compressed []byte
}

func newDocument(mediaType, etag string, content []byte) (*document, error) {
	var compressed bytes.Buffer
	w, err := flate.NewWriter(&compressed, flate.BestSpeed)
	if err != nil {
		return nil, err
	}
	_, err = w.Write(content)
	if err := errors.Join(err, w.Close()); err != nil {
		return nil, err
	}
	return &document{mediaType: mediaType, etag: etag, built: time.Now(), size: len(content), compressed: bytes.Clone(compressed.Bytes())}, nil
}

// open returns the content. It is decompressed while it is read, so a slow client holds no copy of it.
func (d *document) open() io.ReadSeeker {
	return io.NewSectionReader(&decompressor{compressed: d.compressed}, 0, int64(d.size))
}

// decompressor is an io.ReaderAt for one goroutine. It starts over to read backwards.
type decompressor struct {
	compressed []byte
	stream     io.Reader
	offset     int64
}

func (d *decompressor) ReadAt(p []byte, offset int64) (int, error) {
	if d.stream == nil || offset < d.offset {
		d.stream, d.offset = flate.NewReader(bytes.NewReader(d.compressed)), 0
	}
	if _, err := io.CopyN(io.Discard, d.stream, offset-d.offset); err != nil {
		return 0, err
	}
	n, err := io.ReadFull(d.stream, p)
	d.offset = offset + int64(n)
	return n, err
}

// serve answers with the document that load returns. It sends header only if load succeeds.
func serve(w http.ResponseWriter, r *http.Request, load func() (*document, error), header http.Header) {
	d, err := load()
	if err != nil {
		http.Error(w, "cannot build the OpenAPI document: "+err.Error(), http.StatusInternalServerError)
		return
	}
	if strings.Contains(r.Header.Get("Range"), ",") { // Each range could cost a decompression, so send everything once.
		r = r.Clone(r.Context())
		r.Header.Del("Range")
	}
	maps.Copy(w.Header(), header)
	w.Header().Set("Content-Type", d.mediaType)
	w.Header().Set("Etag", d.etag)
	http.ServeContent(w, r, "", d.built, d.open())
}
