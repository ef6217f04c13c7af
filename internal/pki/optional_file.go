package pki

import (
	"errors"
	"io/fs"
	"os"
)

// readOptionalFile returns nil for a file that does not exist.
func readOptionalFile(path string) ([]byte, error) {
	b, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	return b, err
}

// removeOptionalFile reports whether it removed the file.
func removeOptionalFile(path string) (bool, error) {
	if found, err := exists(path); !found {
		return false, err
	}
	return true, os.Remove(path)
}
