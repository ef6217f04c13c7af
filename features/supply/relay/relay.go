// Package relay implements node-to-node distribution of image blobs. It configures the peers as containerd's registry
// mirrors, and streams a blob to the next node while containerd is still downloading it, so that a peer sends the blob
// only once for many concurrent pulls.
package relay

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/tripod-cluster/tripod/internal/host/delay"
)

// Path is the URL prefix at which a node serves blobs by digest.
const Path = "/supply/"

const (
	// stallTimeout is how long the local download may stall before the rest of the blob is fetched from a peer.
	stallTimeout = 3 * time.Second
	pollInterval = 5 * time.Millisecond
)

// Server relays blobs to other nodes. It serves only blobs that are in the supply, never other content of the node.
type Server struct {
	// Content returns the directory of containerd's content store. The files are read directly, because containerd's
	// API exposes only complete blobs. If the directory layout is unexpected, the whole blob is fetched from a peer.
	Content func() string
	// Peer is the HTTP client for the peer registry at URL.
	Peer *http.Client
	URL  string
}

var validDigest = regexp.MustCompile(`^sha256:[0-9a-f]{64}$`)

// requestBlob requests a blob from a peer, starting at offset from. The closed byte range prevents the peer from
// redirecting to another relay.
func (s Server) requestBlob(ctx context.Context, method, digest string, from, size int64) (*http.Response, error) {
	req, err := http.NewRequestWithContext(ctx, method, s.URL+"/v2/relay/blobs/"+digest, nil)
	if err != nil {
		return nil, err
	}
	want := http.StatusOK
	if method == http.MethodGet {
		req.Header.Set("Range", fmt.Sprintf("bytes=%d-%d", from, size-1))
		want = http.StatusPartialContent
	}
	resp, err := s.Peer.Do(req)
	if err == nil && resp.StatusCode != want {
		return nil, errors.Join(fmt.Errorf("the peer responded with %s", resp.Status), resp.Body.Close())
	}
	return resp, err
}

func (s Server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	ctx, digest := r.Context(), strings.TrimPrefix(r.URL.Path, Path)
	if !validDigest.MatchString(digest) {
		http.NotFound(w, r)
		return
	}
	head, err := s.requestBlob(ctx, http.MethodHead, digest, 0, 0)
	if err != nil {
		http.Error(w, "blob not found in the supply: "+err.Error(), http.StatusNotFound)
		return
	}
	head.Body.Close()
	size := head.ContentLength
	w.Header().Set("Content-Type", "application/octet-stream")
	w.Header().Set("Content-Length", strconv.FormatInt(size, 10))
	sent, err := tailBlob(ctx, w, s.Content(), digest, size)
	if err == nil && sent < size {
		var rest *http.Response
		if rest, err = s.requestBlob(ctx, http.MethodGet, digest, sent, size); err == nil {
			_, _ = io.Copy(w, rest.Body) // the client retries after a short response
			rest.Body.Close()
		}
	}
	if err != nil && sent == 0 {
		http.Error(w, err.Error(), http.StatusBadGateway)
	}
}

// tailBlob copies a blob from containerd's content store as it grows, until it is complete or stalls.
func tailBlob(ctx context.Context, w io.Writer, content, digest string, size int64) (sent int64, err error) {
	var f *os.File
	defer func() { f.Close() }()
	for lastProgress := time.Now(); sent < size && time.Since(lastProgress) < stallTimeout; {
		if f == nil {
			f = openBlob(content, digest)
		}
		if f != nil {
			n, err := io.Copy(w, io.NewSectionReader(f, sent, size-sent))
			if sent += n; err != nil {
				return sent, err
			}
			if n > 0 {
				lastProgress = time.Now()
			}
		}
		if !delay.Sleep(ctx, pollInterval) {
			return sent, ctx.Err()
		}
	}
	return sent, nil
}

// openBlob opens a complete or partially downloaded blob. containerd renames the partial file on completion, so the
// descriptor stays valid.
func openBlob(content, digest string) *os.File {
	if f, err := os.Open(filepath.Join(content, "blobs", strings.Replace(digest, ":", "/", 1))); err == nil {
		return f
	}
	ingests, _ := os.ReadDir(filepath.Join(content, "ingest"))
	for _, e := range ingests {
		dir := filepath.Join(content, "ingest", e.Name())
		if ref, _ := os.ReadFile(filepath.Join(dir, "ref")); strings.HasSuffix(string(ref), digest) {
			f, _ := os.Open(filepath.Join(dir, "data"))
			return f
		}
	}
	return nil
}
