package registry

import (
	"bytes"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/opencontainers/go-digest"
	v1 "github.com/opencontainers/image-spec/specs-go/v1"
	"oras.land/oras-go/v2"
	"oras.land/oras-go/v2/content/memory"
	"oras.land/oras-go/v2/registry/remote"

	"github.com/tripod-cluster/tripod/features/supply/oci"
	. "github.com/tripod-cluster/tripod/features/supply/supplytest"
)

func startRegistry(t *testing.T, p *Peer) string {
	s := httptest.NewServer(&Server{Keeper: p.Replicator, Port: 6443, Log: slog.New(slog.DiscardHandler), User: func(*http.Request) string { return "" },
		Relay: func(r *http.Request) string { return r.Header.Get("Relay") }})
	t.Cleanup(s.Close)
	return s.URL
}

func doRequest(t *testing.T, method, url, body string, header ...string) (*http.Response, string) {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), method, url, strings.NewReader(body))
	Must(t, err)
	for i := 0; i < len(header); i += 2 {
		req.Header.Set(header[i], header[i+1])
	}
	resp, err := http.DefaultTransport.RoundTrip(req)
	Must(t, err)
	defer resp.Body.Close()
	b, err := io.ReadAll(resp.Body)
	Must(t, err)
	return resp, string(b)
}

func TestPush_PullFromAnotherPeer(t *testing.T) {
	peers, image, from := Peers(t, 3, 1<<20), NewImage(t, []byte("layer")), memory.New()
	for _, d := range []v1.Descriptor{image.Layer, image.Config, image.Root} {
		Must(t, from.Push(t.Context(), d, bytes.NewReader(image.Blobs[d.Digest])))
	}
	text := JSON(t, oci.Manifest{SchemaVersion: 2, MediaType: v1.MediaTypeImageIndex, Manifests: []v1.Descriptor{image.Root}})
	index, err := oras.TagBytes(t.Context(), from, v1.MediaTypeImageIndex, text, "1")
	Must(t, err)
	at := func(url, path string) *remote.Repository {
		r, err := remote.NewRepository(strings.TrimPrefix(url, "http://") + "/" + path)
		Must(t, err)
		r.PlainHTTP = true
		return r
	}
	first, last := startRegistry(t, peers[0]), startRegistry(t, peers[2])
	peers[2].Off.Store(true)
	for _, path := range []string{"docker.io/library/shop", "team/shop", "localhost/shop"} {
		_, err = oras.Copy(t.Context(), from, "1", at(first, path), "1", oras.DefaultCopyOptions)
		Must(t, err)
		if got, err := oras.Copy(t.Context(), at(last, path), "1", memory.New(), "1", oras.DefaultCopyOptions); got.Digest != index.Digest {
			t.Errorf("%s: got %v, %v; want the pushed index", path, got, err)
		}
	}
	for path, want := range map[string]int{
		"library/shop/manifests/1?ns=docker.io": 200, "team/shop/manifests/1?ns=tripod.local": 200, "team/shop/manifests/1?ns=192.0.2.10:6443": 200,
		"library/shop/manifests/" + image.Root.Digest.String() + "?ns=docker.io": 200, "team/shop/tags/list": 200, "": 200,
		"shop/manifests/1?ns=localhost": 200, "shop/manifests/" + image.Root.Digest.String() + "?ns=localhost": 200,
		"localhost/shop/manifests/1?ns=tripod.local": 200, "team/shop/manifests/1?ns=localhost": 404,
		"library/shop/manifests/1?ns=quay.io": 404, "team/shop/manifests/1?ns=192.0.2.10:5000": 404, "team/shop/manifests/2": 404, "team/shop/manifests/" + image.Config.Digest.String(): 404,
		"other/manifests/" + image.Root.Digest.String(): 404, "other/tags/list": 404, "team/shop/blobs/sha256:..": 404, "Team/manifests/1": 400,
	} {
		if resp, text := doRequest(t, "GET", last+Path+path, ""); resp.StatusCode != want {
			t.Errorf("%s: got %s %s, want %d", path, resp.Status, text, want)
		}
	}
}

func TestUpload_Chunked(t *testing.T) {
	p := Peers(t, 1, 1<<20)[0]
	url, d := startRegistry(t, p), digest.FromString("one two").String()
	begin := func() string {
		resp, _ := doRequest(t, "POST", url+Path+"a/blobs/uploads/", "")
		return url + resp.Header.Get("Location")
	}
	good, bad := begin(), begin()
	for _, c := range []struct {
		method, url, body, at string
		want                  int
	}{
		{"PATCH", good, "one ", "0-3", 202}, {"PATCH", good, "one ", "0-3", 416}, {"GET", good, "", "", 204}, {"PUT", good + "?digest=" + d, "two", "4-6", 201},
		{"GET", good, "", "", 404}, {"GET", url + Path + "a/blobs/" + d, "", "", 200}, {"POST", url + Path + "b/blobs/uploads/?mount=" + d, "", "", 201},
		{"PUT", bad + "?digest=" + d, "one tw0", "", 400}, {"PUT", url + Path + "a/manifests/1", "{}", "", 400},
		{"PUT", url + Path + "a/manifests/1", string(NewImage(t, nil).Blobs[NewImage(t, nil).Root.Digest]), "", 400}, {"DELETE", url + Path + "a/manifests/1", "", "", 405},
		{"POST", url + Path + "a/blobs/uploads/?digest=" + d, strings.Repeat("x", 1<<20), "", 507},
	} {
		if resp, text := doRequest(t, c.method, c.url, c.body, "Content-Range", c.at); resp.StatusCode != c.want {
			t.Errorf("%s %s: got %s %s, want %d", c.method, c.url, resp.Status, text, c.want)
		}
	}
	if c, _ := p.Catalog(); len(c.Items) != 0 {
		t.Errorf("got items %v, want none", c.Items)
	}
}

func TestPull_ConcurrentNodesFormRelayChain(t *testing.T) {
	p, image := Peers(t, 1, 1<<30)[0], NewImage(t, make([]byte, minRelayedBlobSize))
	Must(t, p.Add(t.Context(), image.Item(t, p, "r.example/a:1")))
	url := startRegistry(t, p) + Path + "a/blobs/"
	for _, c := range [][2]string{{"https://a/", ""}, {"https://b/", "https://a/"}, {"", ""}, {"https://c/", "https://b/"}, {"https://c/", ""}, {"https://d/", "https://c/"}} {
		resp, text := doRequest(t, "GET", url+image.Layer.Digest.String(), "", "Relay", c[0])
		if to := strings.TrimSuffix(resp.Header.Get("Location"), image.Layer.Digest.String()); to != c[1] || to == "" && len(text) != minRelayedBlobSize {
			t.Errorf("node %q: got redirect %q and %d bytes, want redirect %q (or the whole blob if empty)", c[0], to, len(text), c[1])
		}
	}
}
