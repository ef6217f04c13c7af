// Package destinationtest provides backup destinations for tests.
package destinationtest

import (
	"cmp"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/features/backup/destination"
	"github.com/tripod-cluster/tripod/internal/testsupport/prerequisite"
)

// Directory returns an empty destination that accepts objects without a marker. Its String method returns its path.
func Directory(t testing.TB) sitebackup.ObjectStore {
	t.Helper()
	dir := t.TempDir()
	if err := os.Mkdir(filepath.Join(dir, sitebackup.RootDir), 0o700); err != nil {
		t.Fatal(err)
	}
	return destination.Directory(dir)
}

// MinIO returns the path of conda-forge's build of the S3 server MinIO, and installs it in the cache if necessary.
func MinIO(t testing.TB) string {
	t.Helper()
	prefix := filepath.Join(cmp.Or(os.Getenv("TRIPOD_CACHE"), "/var/cache/tripod"), "minio-conda")
	program := filepath.Join(prefix, "bin/minio")
	if _, err := os.Stat(program); err != nil {
		install := exec.CommandContext(t.Context(), "micromamba", "create", "-q", "-y", "-p", prefix, "--override-channels", "-c", "conda-forge", "minio-server")
		if out, err := install.CombinedOutput(); err != nil {
			prerequisite.Missing(t, "conda-forge's minio-server: %v: %s", err, out)
		}
	}
	return program
}
