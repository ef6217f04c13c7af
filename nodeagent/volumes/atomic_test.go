package volumes

import (
	"path/filepath"
	"strings"
	"testing"
)

// A persistent write failure, such as a full disk, must produce the same message on every attempt.
func TestWriteAtomically_StableErrorMessage(t *testing.T) {
	dir := t.TempDir()
	long := strings.Repeat("x", 300) // exceeds NAME_MAX
	files := map[string]file{}
	for _, c := range "abcdefgh" {
		files[string(c)+long] = file{mode: 0o644}
	}
	want := filepath.Join(dir, "a"+long) + ": file name too long"
	for range 5 {
		if err := writeAtomically(dir, files, nil, nil); err == nil || !strings.Contains(err.Error(), want) {
			t.Fatalf("got %v\nwant %s", err, want)
		}
	}
	gone := filepath.Join(dir, "gone")
	if err := writeAtomically(gone, files, nil, nil); err == nil || !strings.HasSuffix(err.Error(), gone+": no such file or directory") {
		t.Errorf("got %v, want an error that names the missing directory", err)
	}
}
