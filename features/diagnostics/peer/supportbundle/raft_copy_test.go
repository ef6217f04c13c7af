package supportbundle

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"testing"
)

func TestCopyRaftFiles_RefusesUnsafeFiles(t *testing.T) {
	outside := filepath.Join(t.TempDir(), "outside")
	for want, create := range map[string]func(path string) error{
		"escapes": func(path string) error {
			return errors.Join(os.WriteFile(outside, nil, 0o600), os.Symlink(outside, path))
		},
		"not a regular file": func(path string) error { return syscall.Mkfifo(path, 0o600) },
		"available memory":   func(path string) error { return os.WriteFile(path, make([]byte, 101), 0o600) },
	} {
		directory := t.TempDir()
		if err := create(filepath.Join(directory, "lock")); err != nil {
			t.Fatal(err)
		}
		expectText(t, fmt.Sprint(copyRaftFiles(directory, t.TempDir(), 100)), want)
	}
}
