package images

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestImporter_UnreadableDirectoryKeepsItsImages(t *testing.T) {
	r := newRig(t)
	old(t, r.write(t, "a.tar", "good"))
	r.load()
	r.scan(t.Context(), true)
	// A file in the directory's place cannot be listed, even by root.
	if err := os.Rename(r.dir, r.dir+".away"); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(r.dir, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	r.scan(t.Context(), true)
	if got := r.Names(); !got["a.tar"] {
		t.Errorf("the images protected from garbage collection are %v, want a.tar", got)
	}
}

func TestImporter_ReportsRejectedArchiveUntilRemoved(t *testing.T) {
	r := newRig(t)
	old(t, r.write(t, "a.tar", "bad"))
	r.load()
	r.scan(t.Context(), true)
	if got := r.Problems(); len(got) != 1 || !strings.Contains(got[0], "a.tar") {
		t.Errorf("got %q, want one problem that names a.tar", got)
	}
	if err := os.Remove(filepath.Join(r.dir, "a.tar")); err != nil {
		t.Fatal(err)
	}
	if got := r.Problems(); len(got) != 0 {
		t.Errorf("after its removal: got %q, want none", got)
	}
}
