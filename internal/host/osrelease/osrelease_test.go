package osrelease

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"testing"
)

func TestRead(t *testing.T) {
	for name, tc := range map[string]struct {
		file, text, suite string
		supported         bool
	}{
		"Debian":       {"etc", "# ID=other\nVERSION_ID=\"13\"\nVERSION_CODENAME=trixie\nID=debian\n", "debian-trixie", true},
		"fallback":     {"usr/lib", "ID='ubuntu'\nID_LIKE=debian\nVERSION_CODENAME=\"noble\"", "ubuntu-noble", true},
		"BOM and CRLF": {"etc", "\ufeffID=debian\r\nVERSION_CODENAME=bookworm\r\n", "debian-bookworm", true},
		"derivative":   {"etc", "ID=linuxmint\nVERSION_CODENAME=wilma\n", "linuxmint-wilma", false},
		"no codename":  {"etc", "ID=debian\n", "", false},
		"bad codename": {"etc", "ID=debian\nVERSION_CODENAME=\"trixie/sid\"\n", "", false},
	} {
		root := t.TempDir()
		dir := filepath.Join(root, tc.file)
		if err := errors.Join(os.MkdirAll(dir, 0o755), os.WriteFile(filepath.Join(dir, "os-release"), []byte(tc.text), 0o644)); err != nil {
			t.Fatal(err)
		}
		if got, err := Read(root); err != nil || got.Suite() != tc.suite || got.Supported() != tc.supported {
			t.Errorf("%s: got %+v, %v; want suite %q, supported %v", name, got, err, tc.suite, tc.supported)
		}
	}
	if _, err := Read(t.TempDir()); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("without os-release: got %v, want ErrNotExist", err)
	}
}
