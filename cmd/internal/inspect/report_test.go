package inspect

import (
	"errors"
	"os"
	"testing"
)

func TestReportPath_ReplacesOnlyHTMLFiles(t *testing.T) {
	t.Chdir(t.TempDir())
	if err := errors.Join(os.WriteFile("old.html", nil, 0o600), os.WriteFile("snapshot.db", nil, 0o600), os.Symlink("snapshot.db", "link.html")); err != nil {
		t.Fatal(err)
	}
	for path, want := range map[string]bool{"-": true, "new": true, "old.html": true, "": false, ".": false, "snapshot.db": false, "link.html": false, "missing/a.html": false} {
		if err := checkReportPath(path); (err == nil) != want {
			t.Errorf("%q: got error %v, want accepted = %t", path, err, want)
		}
	}
}
