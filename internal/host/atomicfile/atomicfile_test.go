package atomicfile

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/iotest"

	"github.com/tripod-cluster/tripod/internal/testsupport/prerequisite"
)

// Surviving a power failure depends on this order: sync the file, rename it, sync the directory.
func TestWrite_SyncsFileThenRenamesThenSyncsDirectory(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, "f")
	var calls []string
	d := fileOps{
		sync: func(f *os.File) error {
			what := "flush the file"
			if f.Name() == dir {
				what = "flush the directory"
			} else if b, err := os.ReadFile(f.Name()); err != nil || string(b) != "new" {
				t.Errorf("got content %q, %v at the sync; want new", b, err)
			}
			calls = append(calls, what)
			return f.Sync()
		},
		rename: func(from, to string) error { calls = append(calls, "rename"); return os.Rename(from, to) },
	}
	if err := d.write(path, strings.NewReader("new"), 0o640); err != nil {
		t.Fatal(err)
	}
	if want := []string{"flush the file", "rename", "flush the directory"}; !slices.Equal(calls, want) {
		t.Errorf("got calls %q, want %q", calls, want)
	}
	if fi, err := os.Stat(path); err != nil || fi.Mode() != 0o640 {
		t.Errorf("got %v, %v; want mode 0640", fi, err)
	}
}

// No sync happens between the renames, so a reader that is notified of the first file also finds the second.
func TestWriteTogether_SyncsBeforeRenames(t *testing.T) {
	dir := t.TempDir()
	files := []File{{filepath.Join(dir, "key"), []byte("k"), 0o600}, {filepath.Join(dir, "cert"), []byte("c"), 0o644}}
	var calls []string
	d := fileOps{
		sync:   func(f *os.File) error { calls = append(calls, "flush"); return f.Sync() },
		rename: func(from, to string) error { calls = append(calls, filepath.Base(to)); return os.Rename(from, to) },
	}
	if err := d.writeTogether(files); err != nil {
		t.Fatal(err)
	}
	if want := []string{"flush", "flush", "key", "cert", "flush"}; !slices.Equal(calls, want) {
		t.Errorf("got calls %q, want %q", calls, want)
	}
	for _, f := range files {
		b, err := os.ReadFile(f.Path)
		if i, serr := os.Stat(f.Path); err != nil || serr != nil || string(b) != string(f.Data) || i.Mode() != f.Mode {
			t.Errorf("%s: got %q, %v, %v; want the written content and mode", f.Path, b, i, errors.Join(err, serr))
		}
	}
	broken := errors.New("broken")
	full := fileOps{sync: func(f *os.File) error {
		if strings.Contains(f.Name(), "cert") {
			return broken
		}
		return nil
	}, rename: os.Rename}
	files[0].Data = []byte("other")
	if err := full.writeTogether(files); !errors.Is(err, broken) {
		t.Errorf("second sync fails: got %v, want the sync error", err)
	}
	ents, err := os.ReadDir(dir)
	if b, rerr := os.ReadFile(files[0].Path); rerr != nil || string(b) != "k" || err != nil || len(ents) != 2 {
		t.Errorf("got content %q, %v and entries %v; want the two old files", b, rerr, ents)
	}
}

func TestWrite_FailureKeepsOldFile(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, "f")
	if err := Write(path, strings.NewReader("old"), 0o600); err != nil {
		t.Fatal(err)
	}
	broken := errors.New("broken")
	if err := Write(path, io.MultiReader(strings.NewReader("ne"), iotest.ErrReader(broken)), 0o600); !errors.Is(err, broken) {
		t.Errorf("failing reader: got %v, want the read error", err)
	}
	full := fileOps{sync: func(*os.File) error { return broken }, rename: os.Rename}
	if err := full.write(path, strings.NewReader("new"), 0o600); !errors.Is(err, broken) {
		t.Errorf("failing sync: got %v, want the sync error", err)
	}
	ents, err := os.ReadDir(dir)
	if b, rerr := os.ReadFile(path); rerr != nil || string(b) != "old" || err != nil || len(ents) != 1 {
		t.Errorf("got content %q, %v and entries %v; want only the old file", b, rerr, ents)
	}
	if err := Write(filepath.Join(dir, "none", "f"), strings.NewReader("x"), 0o600); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("missing directory: got %v, want ErrNotExist", err)
	}
}

// Replace keeps the owner and the mode, and symbolic links still point to the file.
func TestReplace_KeepsOwnerModeAndSymlink(t *testing.T) {
	dir := t.TempDir()
	path, link := filepath.Join(dir, "f"), filepath.Join(dir, "link")
	if err := os.WriteFile(path, []byte("old"), 0o640); err != nil {
		t.Fatal(err)
	}
	uid, gid := os.Getuid(), os.Getgid()
	if prerequisite.IsRoot() { // Only root can change the owner.
		uid, gid = 12345, 12346
	}
	if err := errors.Join(os.Chown(path, uid, gid), os.Symlink("f", link)); err != nil {
		t.Fatal(err)
	}
	if err := Replace(link, strings.NewReader("new")); err != nil {
		t.Fatal(err)
	}
	i, err := os.Lstat(path)
	if err != nil {
		t.Fatal(err)
	}
	if s := i.Sys().(*syscall.Stat_t); i.Mode() != 0o640 || int(s.Uid) != uid || int(s.Gid) != gid {
		t.Errorf("got mode %v and owner %d:%d, want 0640 and %d:%d", i.Mode(), s.Uid, s.Gid, uid, gid)
	}
	if to, err := os.Readlink(link); err != nil || to != "f" {
		t.Errorf("got link target %q, %v; want f", to, err)
	}
	if b, err := os.ReadFile(path); err != nil || string(b) != "new" {
		t.Errorf("got content %q, %v; want new", b, err)
	}
	if err := Replace(filepath.Join(dir, "none"), strings.NewReader("new")); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("missing file: got %v, want ErrNotExist", err)
	}
}

// Logs and events deduplicate a persistent error only if its text stays the same.
func TestWrite_StableErrorText(t *testing.T) {
	dir := t.TempDir()
	if err := os.Mkdir(filepath.Join(dir, "taken"), 0o700); err != nil {
		t.Fatal(err)
	}
	full := fileOps{sync: func(f *os.File) error { return &fs.PathError{Op: "sync", Path: f.Name(), Err: syscall.ENOSPC} }, rename: os.Rename}
	for name, write := range map[string]func() error{
		"no directory": func() error { return Write(filepath.Join(dir, "none", "f"), strings.NewReader("x"), 0o600) },
		"full disk":    func() error { return full.write(filepath.Join(dir, "f"), strings.NewReader("x"), 0o600) },
		"name taken":   func() error { return Write(filepath.Join(dir, "taken"), strings.NewReader("x"), 0o600) },
	} {
		first, second := write(), write()
		if first == nil || second == nil || first.Error() != second.Error() {
			t.Errorf("%s: got %v, then %v; want the same error twice", name, first, second)
		}
	}
}
