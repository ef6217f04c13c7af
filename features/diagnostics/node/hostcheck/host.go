// Package hostcheck has the preflight checks that only a node needs: its kernel, its container runtime, and services of
// the distribution that affect pods. Package preflight has the checks that a peer needs too. No check changes the host.
package hostcheck

import (
	"os"
	"path/filepath"
)

// Host reads the files of a host. The zero value is this host.
type Host struct {
	// Root is prepended to every path.
	Root string
}

// read returns "" for a file that cannot be read.
func (h Host) read(path string) string {
	text, _ := os.ReadFile(filepath.Join(h.Root, path))
	return string(text)
}

func (h Host) exists(path string) bool {
	_, err := os.Stat(filepath.Join(h.Root, path))
	return err == nil
}
