package main

import (
	"archive/tar"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"testing"
)

// What containerd asks for when it pulls: a name's manifest, and blobs by their digest.
func TestRegistryServesWhatArchivesHold(t *testing.T) {
	dir := t.TempDir()
	f, err := os.Create(filepath.Join(dir, "a.tar"))
	if err != nil {
		t.Fatal(err)
	}
	w := tar.NewWriter(f)
	for _, e := range [][2]string{
		{"index.json", `{"manifests":[{"digest":"sha256:11","annotations":{"io.containerd.image.name":"registry.x/tests/web:1"}}]}`},
		{"blobs/sha256/11", "the manifest"}, {"blobs/sha256/22", "a layer"},
	} {
		if err := w.WriteHeader(&tar.Header{Name: e[0], Size: int64(len(e[1])), Mode: 0o644}); err != nil {
			t.Fatal(err)
		}
		if _, err := io.WriteString(w, e[1]); err != nil {
			t.Fatal(err)
		}
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	if err := f.Close(); err != nil {
		t.Fatal(err)
	}
	all, err := readArchives(dir)
	if err != nil {
		t.Fatal(err)
	}
	s := httptest.NewServer(registry{"registry.x", all})
	defer s.Close()
	for path, want := range map[string]string{
		"/v2/":                              "200 ",
		"/v2/tests/web/manifests/1":         "200 sha256:11 the manifest",
		"/v2/tests/web/manifests/sha256:11": "200 sha256:11 the manifest",
		"/v2/tests/web/blobs/sha256:22":     "200 sha256:22 a layer",
		"/v2/tests/web/manifests/2":         "404",
		"/v2/tests/web/blobs/sha256:33":     "404",
		"/":                                 "404",
	} {
		r, err := http.Get(s.URL + path)
		if err != nil {
			t.Fatal(err)
		}
		body, err := io.ReadAll(r.Body)
		r.Body.Close()
		got := fmt.Sprint(r.StatusCode)
		if r.StatusCode == http.StatusOK {
			got = fmt.Sprintf("%d %s", r.StatusCode, r.Header.Get("Docker-Content-Digest"))
			if len(body) > 0 {
				got += " " + string(body)
			}
		}
		if err != nil || got != want {
			t.Errorf("%s: %q, %v, want %q", path, got, err, want)
		}
	}
}
