package cis

import (
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"testing"

	"github.com/tripod-cluster/tripod/api/evidence"
)

func TestRestrictServiceFiles_ChangesOnlyFilesOfNoded(t *testing.T) {
	dir := t.TempDir()
	wantModes := map[string]fs.FileMode{"noded.service": 0o600, "noded.service.d/site.conf": 0o600, "noded.yaml": 0o600, "other.service": 0o644}
	for name := range wantModes {
		path := filepath.Join(dir, name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, nil, 0o644), os.Chmod(path, 0o644)); err != nil {
			t.Fatal(err)
		}
	}
	wantModes["noded.service.d"] = fs.ModeDir | 0o700
	restrictServiceFiles([]string{dir}, filepath.Join(dir, "noded.yaml"), slog.Default())
	for name, want := range wantModes {
		if got := evidence.Stat(filepath.Join(dir, name))[0].Mode; got != want {
			t.Errorf("%s: got mode %v, want %v", name, got, want)
		}
	}
}
