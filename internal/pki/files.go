package pki

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/tripod-cluster/tripod/internal/host/atomicfile"
)

// WriteFile writes data to path by rename, synced, with the given mode, so that
// a reader or a power cut never sees a part of it. The parent directory is made
// with mode 0700 where it is missing.
func WriteFile(path string, data []byte, mode fs.FileMode) error {
	dir := filepath.Dir(path)
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return fmt.Errorf("make directory %s: %w", dir, err)
	}
	return atomicfile.Write(path, bytes.NewReader(data), mode)
}

// exists tells a missing file from one that cannot be looked at.
func exists(path string) (bool, error) {
	_, err := os.Stat(path)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	return err == nil, err
}
