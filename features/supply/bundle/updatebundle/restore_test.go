package updatebundle

import (
	"archive/tar"
	"bytes"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/opencontainers/go-digest"

	"github.com/tripod-cluster/tripod/features/supply/archive"
)

func TestRestore_RepeatedAndLinkedLayers(t *testing.T) {
	var image bytes.Buffer
	w := tar.NewWriter(&image)
	for i, layer := range []string{"base", "next", "base", "other"} {
		headerErr := w.WriteHeader(&tar.Header{Name: fmt.Sprint(i), Size: int64(len(layer))})
		if _, err := w.Write([]byte(layer)); err != nil || headerErr != nil {
			t.Fatal(headerErr, err)
		}
	}
	if err := errors.Join(w.WriteHeader(&tar.Header{Name: "link", Typeflag: tar.TypeSymlink, Linkname: "0"}), w.Close()); err != nil {
		t.Fatal(err)
	}
	var o archive.Opened
	defer o.Close()
	base, other := digest.FromString("base"), digest.SHA512.FromString("other")
	tree, saved, err := Reduce(&o, archive.Tree{"images/a.tar": archive.Bytes(image.Bytes())}, map[digest.Digest]int64{base: 4, other: 5}, nil)
	if want := (Savings{Blobs: 3, Bytes: 13}); err != nil || saved != want {
		t.Fatalf("Reduce: got %+v, %v, want %+v", saved, err, want)
	}
	updates, err := Open(tree)
	if err != nil || len(updates) != 1 {
		t.Fatalf("Open: got %d updates, %v, want one", len(updates), err)
	}
	blobs := map[digest.Digest]archive.File{base: archive.Bytes([]byte("base")), other: archive.Bytes([]byte("other"))}
	if err := updates[0].Restore(&archive.Opened{Limit: 100}, blobs); err == nil || !strings.Contains(err.Error(), "limit") {
		t.Errorf("Restore with a small limit: got %v, want an error about the limit", err)
	}
	if err := updates[0].Restore(&o, blobs); err != nil || len(tree) != 1 {
		t.Fatalf("Restore: got %d files, %v, want only the archive", len(tree), err)
	}
	if err := iotest.TestReader(tree["images/a.tar"].Reader(), image.Bytes()); err != nil {
		t.Error(err)
	}
}

func TestOpen_RejectsInvalidManifest(t *testing.T) {
	blob := func(offset, size int) string {
		return fmt.Sprintf(`{"offset": %d, "size": %d, "digest": %q}`, offset, size, digest.FromString("a"))
	}
	file := func(name, omitted string) string {
		return `{"version": 1, "files": {"` + name + `": {"size": 10, "omitted": [` + omitted + `]}}}`
	}
	for text, want := range map[string]string{
		`{"version": 2, "files": []}`:           "newer controld",
		`{"version": 1`:                         "damaged",
		strings.Repeat("[", 101):                "too many entries",
		file(manifestFile, ""):                  "damaged",
		file("../a", ""):                        "damaged",
		file("a", blob(8, 3)):                   "damaged",
		file("a", blob(-1, 3)):                  "damaged",
		file("a", blob(0, 5)+","+blob(4, 5)):    "damaged",
		file("a", `{"size": 1, "digest": "x"}`): "damaged",
	} {
		if _, err := Open(archive.Tree{manifestFile: archive.Bytes([]byte(text))}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want an error with %q", text, err, want)
		}
	}
}
