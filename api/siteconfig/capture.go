package siteconfig

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/internal/host/inputlimit"
)

// MaxBytes limits all settings together, with their files.
const MaxBytes = 2 << 20

var errTooLarge = fmt.Errorf("the settings and the files that they name are larger than %d MiB together: shorten the files", MaxBytes>>20)

// Source reads the files that settings name.
type Source struct {
	// Dir is the absolute directory that relative paths start from.
	Dir string
	// StateDir is the peer's. A path into its pki directory is kept, because each peer has its own file there.
	StateDir string
	// Stored, if it is set, provides the files that an export into Dir would have written, where they are missing.
	Stored Settings
	// OnStored, if it is set, receives the name of each file that was taken from Stored.
	OnStored func(name string)
	// Files, if it is set, replaces this host's file system.
	Files FileReader
}

// FileReader reads the files of a host by their absolute paths.
type FileReader interface {
	ReadFile(path string) ([]byte, error)
	// ListFiles returns the names in a directory, without its subdirectories.
	ListFiles(dir string) ([]string, error)
}

type localFiles struct{}

func (localFiles) ReadFile(path string) ([]byte, error) { return inputlimit.File.ReadFile(path) }

func (localFiles) ListFiles(dir string) (names []string, err error) {
	entries, err := os.ReadDir(dir)
	for _, entry := range entries {
		if !entry.IsDir() {
			names = append(names, entry.Name())
		}
	}
	return names, err
}

// Capture returns the value of a key of peer.SiteConfig with the files that it names, and those that these name in turn.
func (s Source) Capture(values peer.SiteConfig, key string) (Setting, error) {
	if s.Files == nil {
		s.Files = localFiles{}
	}
	c := capture{Source: s, key: key, files: map[string]File{}}
	for _, field := range pathFields(&values, key) {
		name, err := c.add(field.kind, s.Dir, *field.path, field.name)
		if err != nil {
			return Setting{}, fmt.Errorf("%s: %w", field.name, err)
		}
		*field.path = name
	}
	if len(c.files) == 0 {
		c.files = nil
	}
	return Setting{Value: encodeValue(&values, key), Files: c.files}, nil
}

// capture collects the files of one setting.
type capture struct {
	Source
	key   string
	files map[string]File
	// references counts the files that other files name, and size the bytes of all.
	references, size int
}

// add reads a path that is relative to dir, and returns the file's name. That is an absolute path if it does not travel.
func (c *capture) add(kind fileKind, dir, path, base string) (name string, err error) {
	if !filepath.IsAbs(path) {
		path = filepath.Join(dir, path)
	}
	if kind.isProgram || c.StateDir != "" && strings.HasPrefix(filepath.Clean(path), filepath.Join(c.StateDir, "pki")+"/") {
		return path, nil
	}
	name = kind.dir + "/" + base + kind.extension
	if kind.isDirectory {
		return name, c.addDirectory(path, name+"/")
	}
	content, err := c.read(path)
	if err != nil {
		return "", err
	}
	content, err = kind.rewriteReferences(content, func(kind fileKind, named string) (string, error) {
		if kind.isProgram && !strings.Contains(named, "/") { // It is looked up in PATH.
			return named, nil
		}
		c.references++
		name, err := c.add(kind, filepath.Dir(path), named, fmt.Sprintf("%s.%d", c.key, c.references))
		if filepath.IsAbs(name) {
			return name, err
		}
		return "../" + name, err
	})
	if err != nil {
		return "", fmt.Errorf("%s: %w", path, err)
	}
	c.files[name] = File{Content: content, Reloaded: kind.reloaded, Fixed: kind.fixedPart(content), Credential: kind.credential}
	return name, nil
}

// addDirectory takes the files that the API server loads as static manifests.
func (c *capture) addDirectory(path, name string) error {
	entries, err := c.list(path)
	if err != nil {
		return err
	}
	c.files[name] = File{}
	for _, entry := range entries {
		if !slices.Contains([]string{".yaml", ".yml", ".json"}, strings.ToLower(filepath.Ext(entry))) {
			continue
		}
		content, err := c.read(filepath.Join(path, entry))
		if err != nil {
			return err
		}
		c.files[name+entry] = File{Content: content, Reloaded: true}
	}
	return nil
}

func (c *capture) list(dir string) ([]string, error) {
	names, err := c.Files.ListFiles(dir)
	prefix := c.exportedName(dir) + "/"
	if _, isStored := c.Stored[c.key].Files[prefix]; !isStored || !errors.Is(err, fs.ErrNotExist) {
		return names, err
	}
	for name := range c.Stored[c.key].Files {
		if entry, inside := strings.CutPrefix(name, prefix); inside {
			names = append(names, entry)
		}
	}
	return names, nil
}

func (c *capture) read(path string) ([]byte, error) {
	content, err := c.Files.ReadFile(path)
	name := c.exportedName(path)
	if file, isStored := c.Stored[c.key].Files[name]; isStored && errors.Is(err, fs.ErrNotExist) {
		content, err = file.Content, nil
		if c.OnStored != nil {
			c.OnStored(name)
		}
	}
	if c.size += len(path) + len(content); c.size > MaxBytes {
		return nil, errTooLarge
	}
	return content, err
}

func (c *capture) exportedName(path string) string {
	name, _ := filepath.Rel(c.Dir, path) // No file has the empty name.
	return name
}
