package relay

import (
	"io"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestServer_StalledBlobFallsBackToPeer(t *testing.T) {
	const chunk = 1 << 16 // larger than the HTTP server's write buffer
	supplied, private, content := "sha256:"+strings.Repeat("a", 64), "sha256:"+strings.Repeat("b", 64), t.TempDir()
	peer := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !strings.HasSuffix(r.URL.Path, supplied) {
			http.NotFound(w, r)
			return
		}
		http.ServeContent(w, r, "", time.Time{}, strings.NewReader(strings.Repeat("p", 3*chunk)))
	}))
	defer peer.Close()
	node := httptest.NewServer(Server{Content: func() string { return content }, Peer: peer.Client(), URL: peer.URL})
	defer node.Close()
	write := func(name, text string) {
		must(t, os.MkdirAll(filepath.Dir(filepath.Join(content, name)), 0o700))
		must(t, os.WriteFile(filepath.Join(content, name), []byte(text), 0o600))
	}
	write("blobs/"+strings.Replace(private, ":", "/", 1), "pulled with a secret")
	write("ingest/1/ref", "k8s.io/4/layer-"+supplied)
	write("ingest/1/data", strings.Repeat("1", chunk))

	resp, err := http.Get(node.URL + Path + private)
	if must(t, err); resp.StatusCode != http.StatusNotFound {
		t.Errorf("blob outside the supply: got %s, want 404", resp.Status)
	}
	resp.Body.Close()
	resp, err = http.Get(node.URL + Path + supplied)
	must(t, err)
	defer resp.Body.Close()
	f, err := os.OpenFile(filepath.Join(content, "ingest/1/data"), os.O_WRONLY|os.O_APPEND, 0)
	must(t, err)
	defer f.Close()
	_, err = f.WriteString(strings.Repeat("2", chunk))
	must(t, err)
	b, err := io.ReadAll(resp.Body)
	if must(t, err); string(b) != strings.Repeat("1", chunk)+strings.Repeat("2", chunk)+strings.Repeat("p", chunk) {
		t.Errorf("got chunks %q, want \"12p\"", slices.Compact(b))
	}
}

func TestMirrors_OrderAndUnmanagedFile(t *testing.T) {
	peers := Nearest([]string{"10.1.0.1:6443", "10.0.0.1:6443", "10.0.0.2:6443"}, []netip.Prefix{netip.MustParsePrefix("10.0.0.2/24")}, "n")
	if !slices.Equal(peers, []string{"10.0.0.2:6443", "10.0.0.1:6443", "10.1.0.1:6443"}) {
		t.Errorf("got order %v, want this host, its subnet, then the rest", peers)
	}
	m := Mirrors{File: filepath.Join(t.TempDir(), "_default/hosts.toml")}
	must(t, m.Set(peers))
	must(t, m.Set(nil))
	if _, err := os.Stat(m.File); err == nil {
		t.Error("the file still exists after Set without peers")
	}
	must(t, os.WriteFile(m.File, []byte("mine"), 0o600))
	must(t, m.Set(nil))
	if b, _ := os.ReadFile(m.File); m.Set(peers) == nil || string(b) != "mine" {
		t.Errorf("got content %q, want the operator's file unchanged and an error from Set", b)
	}
}
