// Package configfiles reads a host's configuration files for a backup set.
package configfiles

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/tripod-cluster/tripod/api/sitebackup"
)

// With these limits, the files fit into a response of 8 MiB as JSON.
const (
	maxFileBytes  = 1 << 20
	maxTotalBytes = 4 << 20
	maxFiles      = 1000
)

// Read returns the files below dir, and the files or directories in more. Empty names are ignored. A link to a file is
// followed. Read fails if there are more than 1,000 files or 4 MiB.
//
// It leaves out missing files, recovery keys, and a node's join marker. It includes a kubeconfig only if more names that
// file. Other files that are larger than 1 MiB or not permitted to this process are returned as Omitted.
func Read(dir string, more ...string) ([]sitebackup.ConfigFile, error) {
	var c collector
	for _, name := range append([]string{dir}, more...) {
		if name == "" {
			continue
		}
		path, err := filepath.Abs(name)
		if err != nil {
			return nil, fmt.Errorf("read the configuration files in %s: %w", name, err)
		}
		if err := c.add(path, true); err != nil {
			return nil, fmt.Errorf("read the configuration files in %s: %w", name, err)
		}
	}
	return c.files, nil
}

type collector struct {
	files []sitebackup.ConfigFile
	bytes int
}

// add collects a file or directory. named is set if the caller of Read gave this path.
func (c *collector) add(path string, named bool) error {
	info, err := os.Stat(path)
	switch {
	case err != nil:
	case info.IsDir():
		err = c.addDirectory(path, named)
	case info.Mode().IsRegular():
		err = c.addFile(path, info.Mode().Perm(), named)
	}
	// On a healthy peer, only root may read the kubeconfig and the recovery key.
	if name := filepath.Base(path); errors.Is(err, fs.ErrPermission) && (named || !isIdentity(name, nil) && !strings.Contains(name, "recovery")) {
		return c.record(sitebackup.ConfigFile{Path: path, Omitted: "the daemon may not read it"})
	}
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrPermission) || errors.Is(err, syscall.ELOOP) {
		return nil
	}
	return err
}

func (c *collector) addDirectory(path string, named bool) error {
	if _, err := os.Readlink(path); err == nil && !named {
		return nil // Links to directories can form a cycle.
	}
	entries, err := os.ReadDir(path) // The entries before an error count, because add tolerates some errors.
	for _, entry := range entries {
		if err := c.add(filepath.Join(path, entry.Name()), false); err != nil {
			return err
		}
	}
	return err
}

func (c *collector) addFile(path string, mode fs.FileMode, named bool) error {
	file, err := os.Open(path)
	if err != nil {
		return err
	}
	defer file.Close()
	content, err := io.ReadAll(io.LimitReader(file, maxFileBytes+1))
	if err != nil {
		return err
	}
	if hasRecoveryKey(content) || !named && isIdentity(filepath.Base(path), content) {
		return nil
	}
	if len(content) > maxFileBytes {
		return c.record(sitebackup.ConfigFile{Path: path, Omitted: "it is larger than 1 MiB"})
	}
	return c.record(sitebackup.ConfigFile{Path: path, Mode: uint32(mode), Content: content})
}

func (c *collector) record(file sitebackup.ConfigFile) error {
	if slices.ContainsFunc(c.files, func(f sitebackup.ConfigFile) bool { return f.Path == file.Path }) {
		return nil
	}
	c.files = append(c.files, file)
	if c.bytes += len(file.Path) + len(file.Content); c.bytes > maxTotalBytes || len(c.files) > maxFiles {
		return fmt.Errorf("they exceed the limit of %d files or %d MiB: move other files out of the directory", maxFiles, maxTotalBytes>>20)
	}
	return nil
}

// hasRecoveryKey ignores case and zero bytes, so that it also finds a key that was typed again or saved as UTF-16.
func hasRecoveryKey(content []byte) bool {
	return bytes.Contains(bytes.ToUpper(bytes.ReplaceAll(content, []byte{0}, nil)), []byte("AGE-SECRET-KEY-"))
}

func isIdentity(name string, content []byte) bool {
	return name == "joined.json" || strings.Contains(name, "kubeconfig") || bytes.Contains(content, []byte("client-key-data"))
}
