package siteconfig

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/internal/host/atomicfile"
)

// settingDir returns the directory below root for the files of a setting. It changes with the setting, so that a running
// peer never sees a file that was meant for its next start. Only the files that the API server reloads change in place.
func settingDir(root, key string, s Setting) string {
	if !isLive(key) {
		s = s.readAtStart()
	}
	return filepath.Join(root, key+"-"+digest(s)[:8])
}

// ValuesIn returns the values with the paths at which Install puts their files.
func (s Settings) ValuesIn(root string) (peer.SiteConfig, error) {
	values, err := s.Values()
	for key, setting := range s {
		if _, known := fields[key]; !known || len(setting.Files) == 0 {
			continue
		}
		for _, field := range pathFields(&values, key) {
			if !filepath.IsAbs(*field.path) {
				*field.path = filepath.Join(settingDir(root, key, setting), *field.path)
			}
		}
	}
	return values, err
}

// Install writes the files of the settings below root, for their owner alone, and returns the values that name them. It
// writes nothing that is there already, so it succeeds on a full disk if nothing has changed.
func (s Settings) Install(root string) (peer.SiteConfig, error) {
	values, err := s.Values()
	if err != nil {
		return values, err
	}
	for _, key := range keys {
		if len(s[key].Files) == 0 {
			continue
		}
		i := installer{dir: settingDir(root, key, s[key]), files: s[key].Files}
		for _, field := range pathFields(&values, key) {
			if *field.path, err = i.install(field.kind, *field.path); err != nil {
				return values, fmt.Errorf("install the files of %s: %w", key, err)
			}
		}
	}
	return values, nil
}

// installer writes the files of one setting.
type installer struct {
	dir   string
	files map[string]File
}

// install writes a file with those that it names, and returns its path.
func (i installer) install(kind fileKind, name string) (string, error) {
	if kind.isProgram || filepath.IsAbs(name) {
		return name, nil
	}
	if !isFileName(name) {
		return "", fmt.Errorf("%q is not the name of a setting's file", name)
	}
	path := filepath.Join(i.dir, name)
	if kind.isDirectory {
		return path, i.installDirectory(name + "/")
	}
	content, err := kind.rewriteReferences(i.files[name].Content, func(kind fileKind, named string) (string, error) {
		return i.install(kind, strings.TrimPrefix(named, "../"))
	})
	if err != nil {
		return "", err
	}
	return path, writeIfChanged(path, content)
}

func (i installer) installDirectory(prefix string) error {
	dir := filepath.Join(i.dir, prefix)
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	for name, file := range i.files {
		if name != prefix && strings.HasPrefix(name, prefix) && isFileName(name) {
			if err := writeIfChanged(filepath.Join(i.dir, name), file.Content); err != nil {
				return err
			}
		}
	}
	return removeEntries(dir, func(entry string) bool { _, isWanted := i.files[prefix+entry]; return !isWanted })
}

func writeIfChanged(path string, content []byte) error {
	if existing, err := os.ReadFile(path); err == nil && bytes.Equal(existing, content) {
		return nil
	}
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return err
	}
	return atomicfile.Write(path, bytes.NewReader(content), 0o600)
}

func removeEntries(dir string, isUnwanted func(name string) bool) error {
	entries, err := os.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	for _, entry := range entries {
		if isUnwanted(entry.Name()) {
			err = errors.Join(err, os.RemoveAll(filepath.Join(dir, entry.Name())))
		}
	}
	return err
}

// RemoveUnused deletes what Install has written below root for other settings than the given ones.
func RemoveUnused(root string, used ...Settings) error {
	var dirs []string
	for _, settings := range used {
		for key, setting := range settings {
			dirs = append(dirs, settingDir("", key, setting))
		}
	}
	return removeEntries(root, func(name string) bool { return !slices.Contains(dirs, name) })
}
