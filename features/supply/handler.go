package supply

import (
	"context"
	"errors"
	"io/fs"
	"net/http"
	"time"

	"github.com/opencontainers/go-digest"

	"github.com/tripod-cluster/tripod/internal/hostapi"
)

// Path is the URL prefix of the supply API, which other peers and the local CLI call.
const Path = "/tripod/v1/supply/"

// AddVerifiedRoute adds items together with their signatures. Package intake defines its request and serves it.
const AddVerifiedRoute = "add-verified"

// Handler returns the HTTP handler of the API that Client calls. It verifies no signature: intake.Server adds that.
func (k *Replicator) Handler() http.Handler {
	return hostapi.NewMux(hostapi.AdminSocket, k.Routes())
}

// Routes returns the routes of Handler.
func (k *Replicator) Routes() []hostapi.Handler {
	add := func(ctx context.Context, items []Item) (*hostapi.None, error) { return nil, k.Add(ctx, items...) }
	return []hostapi.Handler{
		hostapi.Handle(statusRoute, hostapi.NoRequest(k.Status)),
		hostapi.Handle(inventoryRoute, hostapi.NoRequest(k.inventory)),
		hostapi.Handle(BlobStoreRoute, func(context.Context, hostapi.None) (BlobStoreStatus, error) { return k.localStatusWithKeys(), nil }),
		hostapi.Handle(hostReleasesRoute, hostapi.NoRequest(k.hostReleases)),
		hostapi.Handle(AddRoute, add),
		hostapi.Handle(AddToSuitesRoute, add),
		hostapi.Handle(removeRoute, func(ctx context.Context, names []string) ([]string, error) { return k.Remove(ctx, names...) }),
		hostapi.Handle(forceRemoveRoute, func(ctx context.Context, names []string) ([]string, error) { return k.ForceRemove(ctx, names...) }),
		hostapi.Handle(keepRoute, func(ctx context.Context, q keepRequest) ([]string, error) { return k.SetKept(ctx, q.Kept, q.Names...) }),
		hostapi.Handle(storeRevocationsRoute, func(ctx context.Context, _ hostapi.None) (*hostapi.None, error) { return nil, k.storeRevocations(ctx) }),
		hostapi.Handle(offerRoute, k.answerOffer),
		hostapi.HandleRaw(putBlobRoute, k.serveBlobUpload),
		hostapi.HandleRaw(getBlobRoute, k.serveBlobDownload),
	}
}

// answerOffer retains the offered blobs that this peer has, and returns the others.
func (k *Replicator) answerOffer(ctx context.Context, blobs map[digest.Digest]int64) (map[digest.Digest]int64, error) {
	missing := map[digest.Digest]int64{}
	for d, size := range blobs {
		if _, ok := k.Shelf.Retain(d); !ok {
			missing[d] = size
		}
	}
	return missing, k.makeRoom(ctx, blobs, totalSize(missing))
}

func (k *Replicator) serveBlobUpload(w http.ResponseWriter, r *http.Request) {
	if err := k.Shelf.Put(digest.Digest(r.PathValue("digest")), r.Body); err != nil {
		putBlobRoute.Errors.Write(w, err)
	}
}

func (k *Replicator) serveBlobDownload(w http.ResponseWriter, r *http.Request) {
	b, err := k.Shelf.Open(digest.Digest(r.PathValue("digest"))) // with k.Open, two peers that both miss the blob would wait for each other
	if err != nil {
		getBlobRoute.Errors.Write(w, err)
		return
	}
	Serve(w, r, b)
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
	case errors.Is(err, ErrProtected):
		return http.StatusForbidden
	case errors.Is(err, ErrFull):
		return http.StatusInsufficientStorage
	case errors.Is(err, ErrDigestMismatch):
		return http.StatusBadRequest
	}
	return http.StatusServiceUnavailable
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
