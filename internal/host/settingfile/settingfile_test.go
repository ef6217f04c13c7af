package settingfile

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestSecretsAreNotReadByEverybody(t *testing.T) {
	path := filepath.Join(t.TempDir(), "key")
	for _, c := range []struct {
		text string
		mode os.FileMode
		want string // of the error
	}{{" word\n", 0o640, ""}, {"word", 0o644, "is world-readable"}, {"\n", 0o600, "is empty"}} {
		if err := errors.Join(os.WriteFile(path, []byte(c.text), 0o600), os.Chmod(path, c.mode)); err != nil {
			t.Fatal(err)
		}
		got, err := ReadSecret("x", path)
		if c.want == "" && (err != nil || got != "word") || c.want != "" && (err == nil || !strings.Contains(err.Error(), c.want)) {
			t.Errorf("%q, %o: %q, %v", c.text, c.mode, got, err)
		}
	}
}
