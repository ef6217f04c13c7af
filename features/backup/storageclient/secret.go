// Package storageclient connects to the S3 and SFTP servers that store snapshots and backup sets.
package storageclient

import (
	"fmt"
	"os"
	"strings"

	"github.com/tripod-cluster/tripod/internal/host/inputlimit"
	"github.com/tripod-cluster/tripod/internal/host/textfile"
)

// ReadSecret reads a secret from a file that others may not read.
func ReadSecret(what, path string) (string, error) {
	fi, err := os.Stat(path)
	if err != nil {
		return "", fmt.Errorf("%s: %w", what, err)
	}
	if fi.Mode().Perm()&0o007 != 0 {
		return "", fmt.Errorf("%s: %s is world-readable: chmod o= it", what, path)
	}
	b, err := inputlimit.File.ReadFile(path)
	if err != nil {
		return "", fmt.Errorf("%s: %w", what, err)
	}
	s := strings.TrimSpace(string(textfile.Normalize(b)))
	if s == "" {
		return "", fmt.Errorf("%s: %s is empty", what, path)
	}
	return s, nil
}
