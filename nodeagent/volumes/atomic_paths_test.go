package volumes

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// The API accepts these spellings in the items of a ConfigMap, Secret, projected or downward API volume.
func TestWriteAtomically_UncleanPaths(t *testing.T) {
	for _, path := range []string{"./app.conf", "./conf/app.conf", "conf//app.conf", "conf/./app.conf", "app.conf/"} {
		t.Run(path, func(t *testing.T) {
			dir, files := t.TempDir(), map[string]file{path: {data: []byte("content"), mode: 0o644}}
			var versions [2]string
			for i := range versions {
				requireNoErrors(t, writeAtomically(dir, files, nil, nil))
				var err error
				versions[i], err = os.Readlink(filepath.Join(dir, dataLink))
				requireNoErrors(t, err)
			}
			if got := read(t, filepath.Join(dir, path)); got != "content" {
				t.Errorf("got %q, want content", got)
			}
			if versions[0] != versions[1] {
				t.Errorf("got the versions %q for unchanged content, want one", versions)
			}
		})
	}
}

func TestWriteAtomically_ReservedNameAfterDotSlash(t *testing.T) {
	for _, path := range []string{"./..data", "."} {
		if err := writeAtomically(t.TempDir(), map[string]file{path: {}}, nil, nil); err == nil || !strings.Contains(err.Error(), "invalid path") {
			t.Errorf("%s: got %v, want an error with \"invalid path\"", path, err)
		}
	}
}
