package supply

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"io/fs"
	"net/http"
	"time"

	"github.com/opencontainers/go-digest"
)

// Path is the URL prefix of the supply API, which other peers and the local CLI call.
const Path = "/tripod/v1/supply/"

// addToSuitesRoute is a second name of the route "add". An earlier controld, which would ignore Item.Suite and offer the
// packages to all hosts, does not have it.
const addToSuitesRoute = "add-to-suites"

// AddVerifiedRoute adds items together with their signatures. Package intake defines its request and serves it.
const AddVerifiedRoute = "add-verified"

// Handler returns the HTTP handler of the API that Client calls. It verifies no signature: intake.Server adds that.
func (k *Replicator) Handler() http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("GET "+Path+"status", jsonHandler(func(ctx context.Context, _ struct{}) (any, error) { return k.Status(ctx) }))
	mux.HandleFunc("GET "+Path+"inventory", jsonHandler(func(ctx context.Context, _ struct{}) (any, error) { return k.inventory(ctx) }))
	mux.HandleFunc("GET "+Path+"shelf", jsonHandler(func(context.Context, struct{}) (any, error) { return k.localStatusWithKeys(), nil }))
	mux.HandleFunc("GET "+Path+"host-releases", jsonHandler(func(ctx context.Context, _ struct{}) (any, error) { return k.hostReleases(ctx) }))
	add := jsonHandler(func(ctx context.Context, items []Item) (any, error) { return nil, k.Add(ctx, items...) })
	mux.HandleFunc("POST "+Path+"add", add)
	mux.HandleFunc("POST "+Path+addToSuitesRoute, add)
	mux.HandleFunc("POST "+Path+"remove", jsonHandler(func(ctx context.Context, names []string) (any, error) { return k.Remove(ctx, names...) }))
	mux.HandleFunc("POST "+Path+"keep", jsonHandler(func(ctx context.Context, q keepRequest) (any, error) { return k.SetKept(ctx, q.Kept, q.Names...) }))
	mux.HandleFunc("POST "+Path+"store-revocations", jsonHandler(func(ctx context.Context, _ struct{}) (any, error) { return nil, k.storeRevocations(ctx) }))
	mux.HandleFunc("POST "+Path+"offer", jsonHandler(func(_ context.Context, blobs map[digest.Digest]int64) (any, error) {
		for d := range blobs {
			if _, ok := k.Shelf.Retain(d); ok {
				delete(blobs, d)
			}
		}
		return blobs, k.Shelf.Fits(totalSize(blobs))
	}))
	mux.HandleFunc("PUT "+Path+"blobs/{digest}", func(w http.ResponseWriter, r *http.Request) {
		if err := k.Shelf.Put(digest.Digest(r.PathValue("digest")), r.Body); err != nil {
			http.Error(w, err.Error(), Code(err))
		}
	})
	mux.HandleFunc("GET "+Path+"blobs/{digest}", func(w http.ResponseWriter, r *http.Request) {
		b, err := k.Shelf.Open(digest.Digest(r.PathValue("digest"))) // with k.Open, two peers that both miss the blob would wait for each other
		if err != nil {
			http.Error(w, err.Error(), Code(err))
			return
		}
		Serve(w, r, b)
	})
	return mux
}

type keepRequest struct {
	Names []string `json:"names"`
	Kept  bool     `json:"kept"`
}

// Code returns the HTTP status code for an error from this package.
func Code(err error) int {
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return http.StatusNotFound
	case errors.Is(err, ErrFull):
		return http.StatusInsufficientStorage
	case errors.Is(err, ErrDigestMismatch):
		return http.StatusBadRequest
	}
	return http.StatusServiceUnavailable
}

func jsonHandler[Q any](f func(context.Context, Q) (any, error)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		var q Q
		if err := json.NewDecoder(http.MaxBytesReader(w, r.Body, 256<<20)).Decode(&q); err != nil && !errors.Is(err, io.EOF) {
			http.Error(w, "read the request: "+err.Error(), http.StatusBadRequest)
			return
		}
		v, err := f(r.Context(), q)
		if err != nil {
			http.Error(w, err.Error(), Code(err))
			return
		}
		w.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(w).Encode(v) // fails only if the client has disconnected
	}
}

// Serve writes a blob, or the requested ranges of it, and closes the blob. It stops when the request's context is
// canceled.
func Serve(w http.ResponseWriter, r *http.Request, b *Blob) {
	defer b.Close()
	w.Header().Set("Content-Type", "application/octet-stream")
	http.ServeContent(w, r, "", time.Time{}, cancelableBlob{b, r.Context().Err})
}

type cancelableBlob struct {
	*Blob
	ctxErr func() error
}

func (u cancelableBlob) Read(p []byte) (int, error) {
	if err := u.ctxErr(); err != nil {
		return 0, err
	}
	return u.Blob.Read(p)
}
