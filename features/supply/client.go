package supply

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"net/url"
	"time"

	"github.com/opencontainers/go-digest"

	"github.com/tripod-cluster/tripod/internal/hostapi"
)

// Client calls the HTTP API that Replicator.Handler serves.
type Client struct {
	HTTP *http.Client
	URL  string // base URL, without a path
}

// Content is the byte stream of a blob.
type Content = io.ReadCloser

// target is a Client as a hostapi.Target.
type target Client

// Send implements hostapi.Target. Its errors omit the URL, because callers name the peer.
func (c target) Send(route hostapi.Spec, r *http.Request) (*http.Response, error) {
	response, err := hostapi.Endpoint{Client: c.HTTP, URL: c.URL}.Send(route, r)
	if urlErr := (*url.Error)(nil); errors.As(err, &urlErr) {
		return nil, urlErr.Err
	}
	return response, err
}

// withBody sets the raw body of a request, which closes it if it is an io.Closer.
func withBody(body io.Reader) func(*http.Request) {
	closer, ok := body.(io.ReadCloser)
	if !ok {
		closer = io.NopCloser(body)
	}
	return func(r *http.Request) { r.Body = closer }
}

// Status returns the status of the supply across all peers.
func (c Client) Status(ctx context.Context) (s Status, err error) {
	return hostapi.Call(ctx, target(c), statusRoute, hostapi.None{})
}

// BlobStoreStatus returns the status of the peer's own blob store.
func (c Client) BlobStoreStatus(ctx context.Context) (s BlobStoreStatus, err error) {
	return hostapi.Call(ctx, target(c), BlobStoreRoute, hostapi.None{})
}

// Blob downloads a blob from the peer's blob store. It returns fs.ErrNotExist if the peer lacks the blob.
func (c Client) Blob(ctx context.Context, d digest.Digest) (Content, error) {
	response, err := hostapi.Open(ctx, target(c), getBlobRoute, blobRequest{d})
	var status *hostapi.StatusError
	if errors.As(err, &status) && status.Code == http.StatusNotFound {
		return nil, fs.ErrNotExist
	}
	if err != nil {
		return nil, err
	}
	return response.Body, nil
}

// PushBlobs uploads the blobs that the peer is missing, provided that it has space for all of them. The peer retains
// them for an hour, within which the caller must call Add.
func (c Client) PushBlobs(ctx context.Context, blobs map[digest.Digest]int64, open func(digest.Digest) (Content, error)) error {
	sent := map[digest.Digest]int{}
	for { // each offer restarts the retention period
		missing, err := hostapi.Call(ctx, target(c), offerRoute, blobs)
		if err != nil || len(missing) == 0 {
			return err
		}
		offered := time.Now()
		for d := range missing {
			if sent[d]++; sent[d] > 2 {
				return fmt.Errorf("the peer is still missing blob %s after two uploads", d)
			}
			content, err := open(d)
			if err != nil {
				return fmt.Errorf("%s: %w", d, err)
			}
			response, err := hostapi.Open(ctx, target(c), putBlobRoute, blobRequest{d}, withBody(content))
			if err != nil {
				return err
			}
			if response.Body.Close(); time.Since(offered) > pendingTTL/10 {
				break
			}
		}
	}
}

// Add calls Replicator.Add on the peer.
func (c Client) Add(ctx context.Context, items []Item) error {
	_, err := hostapi.Call(ctx, target(c), AddRoute, items)
	return err
}

// AddVerified sends a request to AddVerifiedRoute.
func (c Client) AddVerified(ctx context.Context, request io.Reader) error {
	response, err := hostapi.Open(ctx, target(c), SubmissionRoute, hostapi.Raw{}, withBody(request))
	if err != nil {
		return err
	}
	return response.Body.Close()
}

// Remove calls Replicator.Remove on the peer.
func (c Client) Remove(ctx context.Context, names []string) (gone []string, err error) {
	return hostapi.Call(ctx, target(c), removeRoute, names)
}

// ForceRemove calls Replicator.ForceRemove on the peer.
func (c Client) ForceRemove(ctx context.Context, names []string) (gone []string, err error) {
	return hostapi.Call(ctx, target(c), forceRemoveRoute, names)
}

// SetKept calls Replicator.SetKept on the peer.
func (c Client) SetKept(ctx context.Context, kept bool, names []string) (changed []string, err error) {
	return hostapi.Call(ctx, target(c), keepRoute, keepRequest{Names: names, Kept: kept})
}
