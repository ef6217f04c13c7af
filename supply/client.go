package supply

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/opencontainers/go-digest"
)

// Client calls the HTTP API that Replicator.Handler serves.
type Client struct {
	HTTP *http.Client
	URL  string // base URL, without a path
}

// Content is the byte stream of a blob.
type Content = io.ReadCloser

func (c Client) do(ctx context.Context, method, path string, body io.Reader) (io.ReadCloser, error) {
	req, err := http.NewRequestWithContext(ctx, method, c.URL+Path+path, body)
	if err != nil {
		return nil, err
	}
	resp, err := c.HTTP.Do(req)
	if urlErr := (*url.Error)(nil); errors.As(err, &urlErr) {
		return nil, urlErr.Err
	}
	if err != nil {
		return nil, err
	}
	if resp.StatusCode == http.StatusOK {
		return resp.Body, nil
	}
	defer resp.Body.Close()
	message, _ := io.ReadAll(io.LimitReader(resp.Body, 4<<10))
	if resp.StatusCode == http.StatusNotFound && (path == "offer" || path == "shelf") {
		return nil, errors.New("the peer's version does not support the supply: upgrade it")
	}
	if resp.StatusCode == http.StatusNotFound && method == http.MethodGet && strings.HasPrefix(path, "blobs/") {
		return nil, fs.ErrNotExist
	}
	if path == addToSuitesRoute && bytes.HasPrefix(message, []byte("404 page not found")) {
		return nil, errors.New("nothing was added: the running controld is too old to keep the packages of each release apart: upgrade or restart it")
	}
	return nil, errors.New(string(bytes.TrimSpace(message)))
}

func (c Client) call(ctx context.Context, method, path string, in, out any) error {
	b, err := json.Marshal(in)
	if err != nil {
		return err
	}
	body, err := c.do(ctx, method, path, bytes.NewReader(b))
	if err != nil {
		return err
	}
	defer body.Close()
	return json.NewDecoder(body).Decode(&out)
}

// Status returns the status of the supply across all peers.
func (c Client) Status(ctx context.Context) (s Status, err error) {
	err = c.call(ctx, http.MethodGet, "status", nil, &s)
	return s, err
}

// BlobStoreStatus returns the status of the peer's own blob store.
func (c Client) BlobStoreStatus(ctx context.Context) (s BlobStoreStatus, err error) {
	err = c.call(ctx, http.MethodGet, "shelf", nil, &s)
	return s, err
}

func (c Client) checkSuiteSupport(ctx context.Context) error {
	status, err := c.BlobStoreStatus(ctx)
	if err == nil && !status.SupportsSuites {
		return errors.New("its version does not support suites: finish the upgrade first; if the upgrade needs this bundle, add it on that peer")
	}
	return err
}

// Blob downloads a blob from the peer's blob store. It returns fs.ErrNotExist if the peer lacks the blob.
func (c Client) Blob(ctx context.Context, d digest.Digest) (Content, error) {
	return c.do(ctx, http.MethodGet, "blobs/"+d.String(), nil)
}

// PushBlobs uploads the blobs that the peer is missing, provided that it has space for all of them. The peer retains
// them for an hour, within which the caller must call Add.
func (c Client) PushBlobs(ctx context.Context, blobs map[digest.Digest]int64, open func(digest.Digest) (Content, error)) error {
	sent := map[digest.Digest]int{}
	for { // each offer restarts the retention period
		var missing map[digest.Digest]int64
		if err := c.call(ctx, http.MethodPost, "offer", blobs, &missing); err != nil || len(missing) == 0 {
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
			body, err := c.do(ctx, http.MethodPut, "blobs/"+d.String(), content) // the request closes content
			if err != nil {
				return err
			}
			if body.Close(); time.Since(offered) > pendingTTL/10 {
				break
			}
		}
	}
}

// Add calls Replicator.Add on the peer.
func (c Client) Add(ctx context.Context, items []Item) error {
	if slices.ContainsFunc(items, Item.isSuiteRecord) {
		return c.call(ctx, http.MethodPost, addToSuitesRoute, items, nil)
	}
	return c.call(ctx, http.MethodPost, "add", items, nil)
}

// AddVerified sends a request to AddVerifiedRoute.
func (c Client) AddVerified(ctx context.Context, request io.Reader) error {
	body, err := c.do(ctx, http.MethodPost, AddVerifiedRoute, request)
	if err != nil {
		return err
	}
	return body.Close()
}

// Remove calls Replicator.Remove on the peer.
func (c Client) Remove(ctx context.Context, names []string) (gone []string, err error) {
	err = c.call(ctx, http.MethodPost, "remove", names, &gone)
	return gone, err
}

// SetKept calls Replicator.SetKept on the peer.
func (c Client) SetKept(ctx context.Context, kept bool, names []string) (changed []string, err error) {
	err = c.call(ctx, http.MethodPost, "keep", keepRequest{Names: names, Kept: kept}, &changed)
	return changed, err
}
