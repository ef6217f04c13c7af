package supply

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"time"

	"github.com/opencontainers/go-digest"
)

// Client asks the Handler of a Keeper.
type Client struct {
	HTTP *http.Client
	URL  string // without a path
}

// Content is that of a blob.
type Content = io.ReadCloser

func (c Client) do(ctx context.Context, method, path string, body io.Reader) (io.ReadCloser, error) {
	req, err := http.NewRequestWithContext(ctx, method, c.URL+Path+path, body)
	if err != nil {
		return nil, err
	}
	resp, err := c.HTTP.Do(req)
	if failed := (*url.Error)(nil); errors.As(err, &failed) {
		return nil, failed.Err
	}
	if err != nil {
		return nil, err
	}
	if resp.StatusCode == http.StatusOK {
		return resp.Body, nil
	}
	defer resp.Body.Close()
	why, _ := io.ReadAll(io.LimitReader(resp.Body, 4<<10))
	if resp.StatusCode == http.StatusNotFound && (path == "offer" || path == "shelf") {
		return nil, errors.New("its version has no supply: upgrade it")
	}
	return nil, errors.New(string(bytes.TrimSpace(why)))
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

// Status is that of the whole supply.
func (c Client) Status(ctx context.Context) (s Status, err error) {
	err = c.call(ctx, http.MethodGet, "status", nil, &s)
	return s, err
}

// Shelf is how the peer's own is.
func (c Client) Shelf(ctx context.Context) (s ShelfStatus, err error) {
	err = c.call(ctx, http.MethodGet, "shelf", nil, &s)
	return s, err
}

// Blob reads one that the peer has.
func (c Client) Blob(ctx context.Context, d digest.Digest) (Content, error) {
	return c.do(ctx, http.MethodGet, "blobs/"+d.String(), nil)
}

// Give sends those blobs that the peer lacks, if it has room for all of them. It keeps them for an hour, for Add.
func (c Client) Give(ctx context.Context, blobs map[digest.Digest]int64, open func(digest.Digest) (Content, error)) error {
	sent := map[digest.Digest]int{}
	for { // each offer begins that hour anew
		var lacks map[digest.Digest]int64
		if err := c.call(ctx, http.MethodPost, "offer", blobs, &lacks); err != nil || len(lacks) == 0 {
			return err
		}
		offered := time.Now()
		for d := range lacks {
			if sent[d]++; sent[d] > 2 {
				return fmt.Errorf("it does not keep %s", d)
			}
			content, err := open(d)
			if err != nil {
				return fmt.Errorf("%s: %w", d, err)
			}
			body, err := c.do(ctx, http.MethodPut, "blobs/"+d.String(), content) // which closes it
			if err != nil {
				return err
			}
			if body.Close(); time.Since(offered) > patience/10 {
				break
			}
		}
	}
}

// Add is Keeper.Add.
func (c Client) Add(ctx context.Context, items []Item) error {
	return c.call(ctx, http.MethodPost, "add", items, nil)
}

// Remove is Keeper.Remove.
func (c Client) Remove(ctx context.Context, names []string) (gone []string, err error) {
	err = c.call(ctx, http.MethodPost, "remove", names, &gone)
	return gone, err
}

// SetKept is Keeper.SetKept.
func (c Client) SetKept(ctx context.Context, kept bool, names []string) (changed []string, err error) {
	err = c.call(ctx, http.MethodPost, "keep", keepRequest{Names: names, Kept: kept}, &changed)
	return changed, err
}
