package testbed

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func wantError(t *testing.T, err error, text string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), text) {
		t.Errorf("got the error %v, want one with %q", err, text)
	}
}

func TestLock_NamesItsHolderUntilReleased(t *testing.T) {
	path := filepath.Join(t.TempDir(), "lock")
	canceled, cancel := context.WithCancel(t.Context())
	cancel()
	first, err := lockFile(canceled, path, "first")
	Must(t, err)
	_, err = lockFile(canceled, path, "second")
	wantError(t, err, "has not closed its testbed first")

	Must(t, os.WriteFile(path, []byte("other (process 0)"), 0o600))
	_, err = lockFile(canceled, path, "second")
	wantError(t, err, "wait for other (process 0)")

	Must(t, first.Close())
	second, err := lockFile(canceled, path, "second")
	Must(t, err)
	Must(t, second.Close())
}
