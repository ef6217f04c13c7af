// Package packtest makes the inputs of tripod-pack for tests: files, Debian packages and images.
package packtest

import (
	"bytes"
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/opencontainers/go-digest"
	v1 "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/tripod-cluster/tripod/cmd/tripod-pack/pack"
	"github.com/tripod-cluster/tripod/features/supply/archive"
	"github.com/tripod-cluster/tripod/internal/testsupport/prerequisite"
)

// Must fails the test immediately if err is not nil.
func Must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// Refused checks that err is an error that contains all of words.
func Refused(t *testing.T, err error, words ...string) {
	t.Helper()
	for _, w := range words {
		if err == nil || !strings.Contains(err.Error(), w) {
			t.Errorf("got %v, want an error with %q", err, w)
		}
	}
}

// Dir creates a temporary directory with the given files. Files under a bin/ directory are executable.
func Dir(t *testing.T, files map[string]string) string {
	t.Helper()
	dir := t.TempDir()
	for name, text := range files {
		mode := os.FileMode(0o644)
		if strings.Contains(name, "bin/") {
			mode = 0o755
		}
		Must(t, os.MkdirAll(filepath.Dir(filepath.Join(dir, name)), 0o755))
		Must(t, os.WriteFile(filepath.Join(dir, name), []byte(text), mode))
	}
	return dir
}

// File creates a temporary file and returns its path.
func File(t *testing.T, name, text string) string {
	t.Helper()
	return filepath.Join(Dir(t, map[string]string{name: text}), name)
}

// Read returns the content of a file.
func Read(t *testing.T, path ...string) string {
	t.Helper()
	b, err := os.ReadFile(filepath.Join(path...))
	Must(t, err)
	return string(b)
}

// Run runs a program and returns its output. It fails the test if the program fails.
func Run(t *testing.T, name string, args ...string) string {
	t.Helper()
	prerequisite.Programs(t, name)
	out, err := exec.Command(name, args...).CombinedOutput()
	if err != nil {
		t.Fatalf("%s %q: %v\n%s", name, args, err, out)
	}
	return string(out)
}

// Deb builds a Debian package with additional control fields and files, and returns its path.
func Deb(t *testing.T, name, version, fields string, files map[string]string) string {
	t.Helper()
	all := map[string]string{"DEBIAN/control": "Package: " + name + "\nVersion: " + version + "\nArchitecture: all\nMaintainer: A <a@example.com>\n" + fields + "Description: a test\n"}
	for path, text := range files {
		all[path] = text
	}
	deb := filepath.Join(t.TempDir(), "any name.deb")
	Run(t, "dpkg-deb", "--root-owner-group", "--nocheck", "-Znone", "--build", Dir(t, all), deb)
	return deb
}

// Blobs holds image blobs by digest.
type Blobs map[digest.Digest][]byte

// Add stores v and returns its descriptor. A byte slice is stored unchanged, and any other value as JSON.
func (b Blobs) Add(t *testing.T, mediaType string, v any) v1.Descriptor {
	t.Helper()
	data, ok := v.([]byte)
	if !ok {
		var err error
		data, err = json.Marshal(v)
		Must(t, err)
	}
	b[digest.FromBytes(data)] = data
	return v1.Descriptor{MediaType: mediaType, Digest: digest.FromBytes(data), Size: int64(len(data))}
}

// Image adds an image with the single file /program, and returns the descriptor of its manifest.
func (b Blobs) Image(t *testing.T, program string) v1.Descriptor {
	t.Helper()
	layer := b.Add(t, v1.MediaTypeImageLayer, Tar(t, map[string]string{"program": program}))
	config := b.Add(t, v1.MediaTypeImageConfig, v1.Image{RootFS: v1.RootFS{Type: "layers", DiffIDs: []digest.Digest{layer.Digest}}})
	return b.Add(t, v1.MediaTypeImageManifest, map[string]any{"schemaVersion": 2, "mediaType": v1.MediaTypeImageManifest, "config": config, "layers": []any{layer}})
}

// Tar returns a tar archive of files.
func Tar(t *testing.T, files map[string]string) []byte {
	t.Helper()
	all := map[string]pack.File{}
	for name, text := range files {
		all[name] = pack.File{File: archive.Bytes([]byte(text)), Mode: 0o755}
	}
	var b bytes.Buffer
	Must(t, pack.Tar(&b, ".", all, time.Unix(0, 0)))
	return b.Bytes()
}

// Archive writes an OCI archive with one image, and returns its path and the image's digest.
func Archive(t *testing.T, file, name, program string) (string, digest.Digest) {
	t.Helper()
	blobs := Blobs{}
	manifest := blobs.Image(t, program)
	manifest.Annotations = map[string]string{v1.AnnotationRefName: name}
	index, err := json.Marshal(map[string]any{"schemaVersion": 2, "manifests": []any{manifest}})
	Must(t, err)
	files := map[string]string{v1.ImageLayoutFile: `{"imageLayoutVersion":"1.0.0"}`, v1.ImageIndexFile: string(index)}
	for d, data := range blobs {
		files["blobs/sha256/"+d.Encoded()] = string(data)
	}
	return File(t, file, string(Tar(t, files))), manifest.Digest
}
