// Package relay is a node's part in the supply of images: it has containerd ask the peers, and hands a blob that
// containerd is fetching on to the next node as it comes, so that many pulls at once cost a peer's link one.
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
)

// Path is where a node gives blobs: a digest follows.
const Path = "/supply/"

const (
	// silence is how long a blob may not grow here before the rest comes from a peer.
	silence = 3 * time.Second
	look    = 5 * time.Millisecond
)

// Server gives the supply's blobs, and none that this node has from elsewhere.
type Server struct {
	// Content is the directory of containerd's content store. It is read as files: containerd's API shows no byte of a blob
	// before the last. Where they are not as expected, everything comes from a peer.
	Content func() string
	// Peer asks a peer's registry, at URL.
	Peer *http.Client
	URL  string
}

var validDigest = regexp.MustCompile(`^sha256:[0-9a-f]{64}$`)

// ask asks a peer for a blob from an offset on. With a range, and one that has an end, it sends nobody on.
func (s Server) ask(ctx context.Context, method, digest string, from, size int64) (*http.Response, error) {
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
		return nil, errors.Join(fmt.Errorf("a peer says %s", resp.Status), resp.Body.Close())
	}
	return resp, err
}

func (s Server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	ctx, digest := r.Context(), strings.TrimPrefix(r.URL.Path, Path)
	if !validDigest.MatchString(digest) {
		http.NotFound(w, r)
		return
	}
	head, err := s.ask(ctx, http.MethodHead, digest, 0, 0)
	if err != nil {
		http.Error(w, "the supply does not have it: "+err.Error(), http.StatusNotFound)
		return
	}
	head.Body.Close()
	size := head.ContentLength
	w.Header().Set("Content-Type", "application/octet-stream")
	w.Header().Set("Content-Length", strconv.FormatInt(size, 10))
	sent, err := follow(ctx, w, s.Content(), digest, size)
	if err == nil && sent < size {
		var rest *http.Response
		if rest, err = s.ask(ctx, http.MethodGet, digest, sent, size); err == nil {
			_, _ = io.Copy(w, rest.Body) // who gets less than was announced asks again
			rest.Body.Close()
		}
	}
	if err != nil && sent == 0 {
		http.Error(w, err.Error(), http.StatusBadGateway)
	}
}

// follow copies what containerd has of a blob and what it gets, until that stops.
func follow(ctx context.Context, w io.Writer, content, digest string, size int64) (sent int64, err error) {
	var f *os.File
	defer func() { f.Close() }()
	for grown := time.Now(); sent < size && time.Since(grown) < silence; {
		if f == nil {
			f = find(content, digest)
		}
		if f != nil {
			n, err := io.Copy(w, io.NewSectionReader(f, sent, size-sent))
			if sent += n; err != nil {
				return sent, err
			}
			if n > 0 {
				grown = time.Now()
			}
		}
		select {
		case <-ctx.Done():
			return sent, ctx.Err()
		case <-time.After(look):
		}
	}
	return sent, nil
}

// find opens a blob, whole or on its way. containerd gives the latter the name of the former when it is done.
func find(content, digest string) *os.File {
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
