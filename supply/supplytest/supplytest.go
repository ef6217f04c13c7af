// Package supplytest has peers of a supply, images and packages for tests.
package supplytest

import (
	"archive/tar"
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"

	"github.com/opencontainers/go-digest"
	v1 "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/tripod-cluster/tripod/internal/records"
	"github.com/tripod-cluster/tripod/store"
	"github.com/tripod-cluster/tripod/supply"
	"github.com/tripod-cluster/tripod/supply/oci"
)

// Must ends a test at an error.
func Must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// Peer is a Keeper with a directory and a server of its own.
type Peer struct {
	*supply.Keeper
	Client supply.Client
	Dir    string
	// Off makes it answer nothing.
	Off atomic.Bool
}

// Peers share one store, and need nothing.
func Peers(t testing.TB, n int, limit int64) []*Peer {
	s := store.New(store.Options{})
	shared := records.Store{Local: s, Proposer: store.NewLocal(s)}
	all := make([]*Peer, n)
	for i := range all {
		p := &Peer{Dir: t.TempDir()}
		shelf, err := supply.OpenShelf(p.Dir, limit)
		Must(t, err)
		p.Keeper = &supply.Keeper{Name: fmt.Sprint("p", i), Shelf: shelf, Records: shared, Log: slog.New(slog.DiscardHandler),
			Needs: func(context.Context) (supply.Needs, error) { return nil, nil },
			Others: func() (others []supply.Peer, voter bool) {
				for _, o := range all {
					if o != p {
						others = append(others, supply.Peer{Name: o.Name, Voter: true, Client: o.Client})
					}
				}
				return others, true
			}}
		handler := p.Handler()
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if p.Off.Load() {
				panic(http.ErrAbortHandler)
			}
			handler.ServeHTTP(w, r)
		}))
		t.Cleanup(server.Close)
		p.Client, all[i] = supply.Client{HTTP: server.Client(), URL: server.URL}, p
	}
	return all
}

// Image is one of a single layer.
type Image struct {
	Root, Layer, Config v1.Descriptor
	Blobs               map[digest.Digest][]byte
}

// NewImage has these bytes as its layer.
func NewImage(t testing.TB, layer []byte) Image {
	i := Image{Blobs: map[digest.Digest][]byte{}}
	blob := func(mediaType string, b []byte) v1.Descriptor {
		i.Blobs[digest.FromBytes(b)] = b
		return v1.Descriptor{MediaType: mediaType, Digest: digest.FromBytes(b), Size: int64(len(b))}
	}
	i.Layer = blob(v1.MediaTypeImageLayer, layer)
	i.Config = blob(v1.MediaTypeImageConfig, JSON(t, v1.Image{RootFS: v1.RootFS{Type: "layers", DiffIDs: []digest.Digest{i.Layer.Digest}}}))
	i.Root = blob(v1.MediaTypeImageManifest, JSON(t, oci.Manifest{SchemaVersion: 2, MediaType: v1.MediaTypeImageManifest, Config: &i.Config, Layers: []v1.Descriptor{i.Layer}}))
	return i
}

// JSON encodes.
func JSON(t testing.TB, v any) []byte {
	b, err := json.Marshal(v)
	Must(t, err)
	return b
}

// Layout is the files of an archive that has it by a name.
func (i Image) Layout(t testing.TB, name string) map[string][]byte {
	i.Root.Annotations = map[string]string{v1.AnnotationRefName: name}
	files := map[string][]byte{"oci-layout": []byte("{}"), "index.json": JSON(t, oci.Manifest{SchemaVersion: 2, Manifests: []v1.Descriptor{i.Root}})}
	for d, b := range i.Blobs {
		files["blobs/sha256/"+d.Encoded()] = bytes.Clone(b)
	}
	return files
}

// Item puts its blobs on a peer's shelf.
func (i Image) Item(t testing.TB, on *Peer, name string) supply.Item {
	item := supply.Item{Name: name, Root: i.Root.Digest, Blobs: map[digest.Digest]int64{}}
	for d, b := range i.Blobs {
		Must(t, on.Shelf.Put(d, bytes.NewReader(b)))
		item.Blobs[d] = int64(len(b))
	}
	return item
}

// Tar is an archive of files.
func Tar(t testing.TB, files map[string][]byte) []byte {
	var b bytes.Buffer
	w := tar.NewWriter(&b)
	for _, name := range slices.Sorted(maps.Keys(files)) {
		Must(t, w.WriteHeader(&tar.Header{Name: "./" + name, Mode: 0o644, Size: int64(len(files[name]))}))
		_, err := w.Write(files[name])
		Must(t, err)
	}
	Must(t, w.Close())
	return b.Bytes()
}

// Dir is a new directory of files.
func Dir(t testing.TB, files map[string][]byte) string {
	dir := t.TempDir()
	for name, b := range files {
		Must(t, os.MkdirAll(filepath.Dir(filepath.Join(dir, name)), 0o755))
		Must(t, os.WriteFile(filepath.Join(dir, name), b, 0o644))
	}
	return dir
}

// Deb is a package by dpkg-deb, and what it says of itself.
func Deb(t testing.TB, name, version string) (deb []byte, control string) {
	control = fmt.Sprintf("Package: %s\nVersion: %s\nArchitecture: all\nMaintainer: nobody <nobody@example.invalid>\nDescription: for a test\n", name, version)
	dir, file := Dir(t, map[string][]byte{"DEBIAN/control": []byte(control)}), filepath.Join(t.TempDir(), "p.deb")
	Must(t, os.Chmod(filepath.Join(dir, "DEBIAN"), 0o755))
	if out, err := exec.Command("dpkg-deb", "--root-owner-group", "--build", dir, file).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	deb, err := os.ReadFile(file)
	Must(t, err)
	return deb, control
}
