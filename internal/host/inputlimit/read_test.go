package inputlimit

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/internal/testsupport/testyaml"
)

func TestReadYAMLFile_RefusesFilesPastALimit(t *testing.T) {
	testyaml.WantFilesRefused(t, func(path string) error { _, err := File.ReadYAMLFile(path); return err })
}

func TestCheckYAMLFile_RefusesFilesPastALimit(t *testing.T) {
	testyaml.WantFilesRefused(t, File.CheckYAMLFile)
}

func TestReadAll_AcceptsExactlyTheLimit(t *testing.T) {
	limits := Limits{Bytes: 3}
	if got, err := limits.ReadAll(strings.NewReader("abc")); string(got) != "abc" || err != nil {
		t.Errorf("got %q and %v, want abc", got, err)
	}
	if got, err := limits.ReadAll(strings.NewReader("abcd")); !errors.Is(err, ErrExceeded) {
		t.Errorf("got %q and %v, want a refusal", got, err)
	}
}

func TestReadFile_ReadsAPipeThatHasAWriter(t *testing.T) {
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	want := strings.Repeat("more than the pipe holds\n", 10_000)
	written := make(chan error)
	go func() {
		_, err := w.WriteString(want)
		written <- errors.Join(err, w.Close())
	}()
	got, err := File.ReadFile(fmt.Sprintf("/dev/fd/%d", r.Fd()))
	if err != nil || string(got) != want {
		t.Fatalf("got %d bytes and %v, want %d bytes", len(got), err, len(want))
	}
	if err := <-written; err != nil {
		t.Error(err)
	}
}

func TestReadFile_KeepsTheResultsOfOrdinaryPaths(t *testing.T) {
	if got, err := File.ReadFile(os.DevNull); len(got) != 0 || err != nil {
		t.Errorf("%s: got %q and %v, want an empty file", os.DevNull, got, err)
	}
	if _, err := File.ReadFile(filepath.Join(t.TempDir(), "missing")); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("missing file: got %v, want %v", err, fs.ErrNotExist)
	}
}
