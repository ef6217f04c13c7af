package signingkeys

import (
	"os"
	"path/filepath"
	"testing"
)

func TestWriteFile_KeepsModeOfFileInPlaceOfDirectory(t *testing.T) {
	s := Store{Root: t.TempDir()}
	obstacle := s.Root + siteDir
	if err := os.MkdirAll(filepath.Dir(obstacle), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(obstacle, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := s.writeFile(filepath.Join(obstacle, "site.gpg"), nil); err == nil {
		t.Error("got no error, want one")
	}
	info, err := os.Stat(obstacle)
	if err != nil {
		t.Fatal(err)
	}
	if got := info.Mode().Perm(); got != 0o600 {
		t.Errorf("got mode %o, want 600", got)
	}
}
