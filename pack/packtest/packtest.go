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

	"github.com/tripod-cluster/tripod/pack"
	"github.com/tripod-cluster/tripod/supply/archive"
)

// Must ends the test at an error.
func Must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// Refused wants an error that says all of words.
func Refused(t *testing.T, err error, words ...string) {
	t.Helper()
	for _, w := range words {
		if err == nil || !strings.Contains(err.Error(), w) {
			t.Errorf("got %v, want an error with %q", err, w)
		}
	}
}

// Dir is a new directory with files. Those below a bin/ are executable.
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

// File is a new one.
func File(t *testing.T, name, text string) string {
	t.Helper()
	return filepath.Join(Dir(t, map[string]string{name: text}), name)
}

// Read is the text of a file.
func Read(t *testing.T, path ...string) string {
	t.Helper()
	b, err := os.ReadFile(filepath.Join(path...))
	Must(t, err)
	return string(b)
}

// Run is what a program prints that must succeed.
func Run(t *testing.T, name string, args ...string) string {
	t.Helper()
	out, err := exec.Command(name, args...).CombinedOutput()
	if err != nil {
		t.Fatalf("%s %q: %v\n%s", name, args, err, out)
	}
	return string(out)
}

// Deb is a package that dpkg-deb has built, with more fields and with files.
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

// Blobs are the parts of images.
type Blobs map[digest.Digest][]byte

// Add takes bytes as they are, and anything else as JSON.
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

// Image adds one that has the one file /program, and returns its manifest.
func (b Blobs) Image(t *testing.T, program string) v1.Descriptor {
	t.Helper()
	layer := b.Add(t, v1.MediaTypeImageLayer, Tar(t, map[string]string{"program": program}))
	config := b.Add(t, v1.MediaTypeImageConfig, v1.Image{RootFS: v1.RootFS{Type: "layers", DiffIDs: []digest.Digest{layer.Digest}}})
	return b.Add(t, v1.MediaTypeImageManifest, map[string]any{"schemaVersion": 2, "mediaType": v1.MediaTypeImageManifest, "config": config, "layers": []any{layer}})
}

// Tar is an archive of files.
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

// Archive is a new file with one image, and that image's digest.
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
