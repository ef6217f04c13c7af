// Package restictest provides the restic program to tests.
package restictest

import (
	"path/filepath"
	"testing"

	"github.com/tripod-cluster/tripod/features/backup/restic"
	"github.com/tripod-cluster/tripod/internal/testsupport/prerequisite"
)

// Program requires restic, and returns the path of the machine's or else of the one that `make deps` unpacks.
func Program(t testing.TB) string {
	t.Helper()
	if path, err := restic.Find(); err == nil {
		return path
	}
	return filepath.Join(prerequisite.UnpackedPackage(t, "restic"), "restic")
}
