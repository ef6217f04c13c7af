// Package supplytest provides in-process supply peers, images and packages for tests.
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

	"github.com/tripod-cluster/tripod/features/supply"
	"github.com/tripod-cluster/tripod/features/supply/oci"
	"github.com/tripod-cluster/tripod/internal/records"
	"github.com/tripod-cluster/tripod/internal/testsupport/prerequisite"
	"github.com/tripod-cluster/tripod/store"
)

// Must fails the test immediately if err is not nil.
func Must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// Peer is a Replicator with its own blob directory and HTTP server.
type Peer struct {
	*supply.Replicator

	Client supply.Client
	Dir    string
	// Off simulates an unreachable peer by aborting every request.
	Off atomic.Bool
}

// Peers starts n peers that share one store and report no items in use. limit is the size of each blob store in bytes.
func Peers(t testing.TB, n int, limit int64) []*Peer {
	s := store.New(store.Options{})
	shared := records.Store{Local: s, Proposer: store.NewLocal(s)}
	all := make([]*Peer, n)
	for i := range all {
		p := &Peer{Dir: t.TempDir()}
		blobStore, err := supply.OpenBlobStore(p.Dir, limit)
		Must(t, err)
		p.Replicator = &supply.Replicator{Name: fmt.Sprint("p", i), Shelf: blobStore, Records: shared, Log: slog.New(slog.DiscardHandler),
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

// Image is a single-layer test image.
type Image struct {
	Root, Layer, Config v1.Descriptor
	Blobs               map[digest.Digest][]byte
}

// NewImage returns an image with the given layer content.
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

// JSON returns the JSON encoding of v.
func JSON(t testing.TB, v any) []byte {
	b, err := json.Marshal(v)
	Must(t, err)
	return b
}

// Layout returns the files of an OCI image layout that contains the image under name.
func (i Image) Layout(t testing.TB, name string) map[string][]byte {
	i.Root.Annotations = map[string]string{v1.AnnotationRefName: name}
	files := map[string][]byte{"oci-layout": []byte("{}"), "index.json": JSON(t, oci.Manifest{SchemaVersion: 2, Manifests: []v1.Descriptor{i.Root}})}
	for d, b := range i.Blobs {
		files["blobs/sha256/"+d.Encoded()] = bytes.Clone(b)
	}
	return files
}

// Item stores the image's blobs on a peer and returns the item to add.
func (i Image) Item(t testing.TB, peer *Peer, name string) supply.Item {
	item := supply.Item{Name: name, Root: i.Root.Digest, Blobs: map[digest.Digest]int64{}}
	for d, b := range i.Blobs {
		Must(t, peer.Shelf.Put(d, bytes.NewReader(b)))
		item.Blobs[d] = int64(len(b))
	}
	return item
}

// Tar returns a tar archive that contains files.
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

// Dir writes files to a new temporary directory and returns its path.
func Dir(t testing.TB, files map[string][]byte) string {
	dir := t.TempDir()
	for name, b := range files {
		Must(t, os.MkdirAll(filepath.Dir(filepath.Join(dir, name)), 0o755))
		Must(t, os.WriteFile(filepath.Join(dir, name), b, 0o644))
	}
	return dir
}

// Deb builds a package with dpkg-deb and returns it with its control file.
func Deb(t testing.TB, name, version string) (deb []byte, control string) {
	prerequisite.Programs(t, "dpkg-deb")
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
