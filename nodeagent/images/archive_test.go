package images

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/klauspost/compress/zstd"

	"github.com/tripod-cluster/tripod/internal/host/inputlimit"
	"github.com/tripod-cluster/tripod/internal/testsupport/testzstd"
)

// tarOf builds a tar archive from alternating file names and contents.
func tarOf(t *testing.T, files ...string) []byte {
	t.Helper()
	var b bytes.Buffer
	w := tar.NewWriter(&b)
	for i := 0; i < len(files); i += 2 {
		if err := w.WriteHeader(&tar.Header{Name: files[i], Mode: 0o644, Size: int64(len(files[i+1]))}); err != nil {
			t.Fatal(err)
		}
		if _, err := w.Write([]byte(files[i+1])); err != nil {
			t.Fatal(err)
		}
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

func gzipped(t *testing.T, b []byte) []byte {
	t.Helper()
	var out bytes.Buffer
	w := gzip.NewWriter(&out)
	if _, err := w.Write(b); err != nil {
		t.Fatal(err)
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	return out.Bytes()
}

func zstdCompressed(t *testing.T, b []byte) []byte {
	t.Helper()
	w, err := zstd.NewWriter(nil)
	if err != nil {
		t.Fatal(err)
	}
	defer w.Close()
	return w.EncodeAll(b, nil)
}

// fakeCtr installs a fake ctr in PATH that saves the imported tar, records its arguments and prints the output of
// containerd 2.
func fakeCtr(t *testing.T) (dir string) {
	t.Helper()
	dir = t.TempDir()
	script := `#!/bin/sh
dir=${0%/*}
echo "$*" >> "$dir/calls"
for last; do :; done
if [ "$4" = import ]; then
	if [ "$last" = - ]; then cat > "$dir/got"; else cat "$last" > "$dir/got"; fi
	echo "docker.io/library/web:1                saved"
	echo "application/vnd.oci.image.index.v1+json sha256:0000"
fi
`
	if err := os.WriteFile(filepath.Join(dir, "ctr"), []byte(script), 0o755); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", dir+":"+os.Getenv("PATH"))
	return dir
}

const layerBlobPath = "blobs/sha256/0000"

func TestImport_ArchiveFormats(t *testing.T) {
	big := strings.Repeat("layer ", 100_000)
	docker := tarOf(t, "0000/layer.tar", big, "manifest.json", `[{"Config":"c.json","RepoTags":["web:1","registry.example:5000/team/web:1"],"Layers":["0000/layer.tar"]}]`)
	docker25 := tarOf(t, layerBlobPath, big, "index.json", `{"manifests":[{"annotations":{"io.containerd.image.name":"docker.io/library/web:1","org.opencontainers.image.ref.name":"1"}}]}`,
		"manifest.json", `[{"RepoTags":["web:1"]}]`, "oci-layout", "{}")
	podman := tarOf(t, "manifest.json", `[{"RepoTags":["localhost/web:1"]}]`, "0000.tar", big)
	skopeo := tarOf(t, layerBlobPath, big, "./index.json", `{"manifests":[{"annotations":{"org.opencontainers.image.ref.name":"web:1"}}]}`)
	mixed := tarOf(t, "index.json", `{"manifests":[{"annotations":{"io.containerd.image.name":"stable"}},{"annotations":{"io.containerd.image.name":"r.example/web:1"}}]}`)
	for name, tc := range map[string]struct {
		tar   []byte
		names []string
		tag   string
	}{
		"docker save":        {docker, []string{"docker.io/library/web:1", "registry.example:5000/team/web:1"}, ""},
		"docker save, 25":    {docker25, []string{"docker.io/library/web:1"}, ""},
		"extra bare name":    {mixed, []string{"r.example/web:1"}, ""},
		"podman save":        {podman, []string{"localhost/web:1"}, ""},
		"skopeo oci-archive": {skopeo, []string{"docker.io/library/web:1"}, "images tag --force web:1 docker.io/library/web:1"},
	} {
		for file, content := range map[string][]byte{"a.tar": tc.tar, "b.tar.gz": gzipped(t, tc.tar), "c.tgz": gzipped(t, tc.tar), "d.tar.zst": zstdCompressed(t, tc.tar),
			"My Images (1).TAR.GZ": gzipped(t, tc.tar), "really zstd.tar": zstdCompressed(t, tc.tar), "blank at the end.tar ": tc.tar} {
			t.Run(name+" "+file, func(t *testing.T) {
				ctr := fakeCtr(t)
				p := filepath.Join(t.TempDir(), file)
				if err := os.WriteFile(p, content, 0o644); err != nil {
					t.Fatal(err)
				}
				if !isArchiveName(file) {
					t.Error("the file name is not recognized as an archive")
				}
				names, err := ctrImport(context.Background(), p)
				if err != nil || !slices.Equal(names, tc.names) {
					t.Fatalf("got %v, %v; want %v", names, err, tc.names)
				}
				if got, err := os.ReadFile(filepath.Join(ctr, "got")); err != nil || !bytes.Equal(got, tc.tar) {
					t.Errorf("containerd got %d bytes of %d, %v", len(got), len(tc.tar), err)
				}
				if calls, _ := os.ReadFile(filepath.Join(ctr, "calls")); !strings.Contains(string(calls), tc.tag) {
					t.Errorf("got ctr calls %s, want %q", calls, tc.tag)
				}
			})
		}
	}
}

func TestImport_RejectsInvalidArchives(t *testing.T) {
	good := tarOf(t, "manifest.json", `[{"RepoTags":["web:1"]}]`, "0000.tar", strings.Repeat("layer ", 100_000))
	for name, tc := range map[string]struct {
		content []byte
		want    string
	}{
		"saved by ID":         {tarOf(t, "manifest.json", `[{"RepoTags":null}]`), "docker save NAME:TAG"},
		"an index, no names":  {tarOf(t, "index.json", `{"manifests":[{}]}`), "no names"},
		"a tag alone":         {tarOf(t, "index.json", `{"manifests":[{"annotations":{"org.opencontainers.image.ref.name":"latest"}}]}`), `only the tag "latest"`},
		"a single word":       {tarOf(t, "index.json", `{"manifests":[{"annotations":{"io.containerd.image.name":"redis"}}]}`), `only the tag "redis"`},
		"half copied":         {good[:len(good)/2], "cut off"},
		"half copied, gzip":   {gzipped(t, good)[:1000], "cut off"},
		"half copied, zstd":   {zstdCompressed(t, good)[:100], "cut off"},
		"empty":               {nil, "empty"},
		"no archive":          {[]byte(strings.Repeat("hello ", 1000)), "not a tar archive"},
		"an archive of files": {tarOf(t, "etc/passwd", "x"), "holds no images"},
		"xz":                  {[]byte("\xfd7zXZ\x00 and more"), "gzip or zstd"},
		"invalid reference":   {tarOf(t, "manifest.json", `[{"RepoTags":["Web:1"]}]`), `"Web:1"`},
	} {
		t.Run(name, func(t *testing.T) {
			ctr := fakeCtr(t)
			p := filepath.Join(t.TempDir(), "a.tar")
			if err := os.WriteFile(p, tc.content, 0o644); err != nil {
				t.Fatal(err)
			}
			names, err := ctrImport(context.Background(), p)
			if err == nil || !strings.Contains(err.Error(), tc.want) {
				t.Errorf("got %v, %v; want an error with %q", names, err, tc.want)
			}
			if _, err := os.Stat(filepath.Join(ctr, "calls")); err == nil {
				t.Error("containerd was asked to import it")
			}
		})
	}
}

// Import records of an older noded are not trusted, because it could not read compressed archives and found no image
// names with containerd 2.
func TestImporter_RetriesLegacyRecords(t *testing.T) {
	for name, old := range map[string]record{"an error": {Error: "invalid tar header"}, "no names": {}} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t)
			p := r.write(t, "a.tar", "good")
			fi, err := os.Stat(p)
			if err != nil {
				t.Fatal(err)
			}
			old.Size, old.MTime = fi.Size(), fi.ModTime()
			r.state = map[string]record{p: old}
			r.save()
			r.run(t)
			r.expect(t, "a.tar:good")
		})
	}
}

func TestImport_RefusesAnArchiveThatExpandsTooFar(t *testing.T) {
	path := filepath.Join(t.TempDir(), "zeros.tar.zst")
	if err := os.WriteFile(path, testzstd.TarOfZeros(t, "layer", 1<<30), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := ctrImport(t.Context(), path); !errors.Is(err, inputlimit.ErrExceeded) || !errors.As(err, new(badArchive)) {
		t.Errorf("got %v, want the archive refused for its expansion until it is replaced", err)
	}
}

func TestImport_StopsReadingWhenItsTimeIsOver(t *testing.T) {
	path := filepath.Join(t.TempDir(), "zeros.tar")
	if err := errors.Join(os.WriteFile(path, nil, 0o600), os.Truncate(path, 16<<30)); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := ctrImport(ctx, path); !errors.Is(err, os.ErrClosed) || errors.As(err, new(badArchive)) {
		t.Errorf("got %v, want an interrupted read that is retried", err)
	}
}
