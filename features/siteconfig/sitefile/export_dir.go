package sitefile

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/tripod-cluster/tripod/api/siteconfig"
	"github.com/tripod-cluster/tripod/internal/host/atomicfile"
	"github.com/tripod-cluster/tripod/internal/host/inputlimit"
)

// ExportName is the name of the site file in an exported directory.
const ExportName = "site.yaml"

// inlineKey matches a key in a bundle of certificates, or in the TLS configuration of a scheduler's extender.
var inlineKey = regexp.MustCompile(`PRIVATE KEY|(?i:keydata)`)

// isSecret treats every file as a secret unless it is known not to be one.
func isSecret(name string, content []byte) bool {
	return name != ExportName && (!strings.HasPrefix(name, siteconfig.FilesDir+"/") || inlineKey.Match(content))
}

// WriteDir writes the site file and the files that it names into dir. It writes nothing if a link or another kind of file
// is in the way, or if it would replace different contents without overwrite. It never deletes a file.
func (e Exported) WriteDir(dir string, overwrite bool) error {
	entries, err := e.entries()
	if err != nil {
		return err
	}
	names := slices.Sorted(maps.Keys(entries)) // A directory precedes its files, and site.yaml comes last.
	var errs []error
	for _, name := range names {
		errs = append(errs, checkTarget(dir, name, entries, overwrite))
	}
	if err := errors.Join(errs...); err != nil {
		return fmt.Errorf("nothing was written:\n%w", err)
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	// The root keeps a link that appears after the check from leading out of dir.
	root, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	defer root.Close()
	for _, name := range names {
		if err := writeEntry(root, name, entries[name]); err != nil {
			return err
		}
	}
	return nil
}

// entries returns all files and directories of the export.
func (e Exported) entries() (map[string][]byte, error) {
	entries := map[string][]byte{ExportName: e.Text}
	for _, name := range slices.Sorted(maps.Keys(e.Files)) {
		content := e.Files[name]
		if !filepath.IsLocal(name) {
			return nil, fmt.Errorf("the site has a file with the invalid name %q", name)
		}
		entries[name] = content
		if inside, isPlain := strings.CutPrefix(name, siteconfig.FilesDir+"/"); isPlain && isSecret(name, content) {
			const ignored = siteconfig.FilesDir + "/.gitignore"
			entries[ignored] = fmt.Appendf(entries[ignored], "/%s\n", inside)
		}
		for parent := path.Dir(name); parent != "."; parent = path.Dir(parent) {
			entries[parent+"/"] = nil
		}
	}
	if _, hasSecrets := entries[siteconfig.SecretsDir+"/"]; hasSecrets {
		entries[siteconfig.SecretsDir+"/.gitignore"] = []byte("*\n")
	}
	return entries, nil
}

func checkTarget(dir, name string, entries map[string][]byte, overwrite bool) error {
	target, isDir := filepath.Join(dir, name), strings.HasSuffix(name, "/")
	info, err := os.Lstat(target)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil
	case err != nil:
		return err
	case isDir && !info.IsDir(), !isDir && !info.Mode().IsRegular():
		return fmt.Errorf("%s is a link or another kind of file than the export needs: move it away, or choose another directory", target)
	case isDir && strings.Count(name, "/") > 1:
		return checkNoOtherManifests(target, name, entries)
	case isDir || overwrite:
		return nil
	}
	existing, err := inputlimit.File.ReadFile(target)
	if err != nil {
		return err
	}
	if !bytes.Equal(existing, entries[name]) {
		return fmt.Errorf("%s exists with other contents: add --overwrite to replace it, or choose another directory", target)
	}
	return nil
}

// checkNoOtherManifests refuses a directory whose other files would become a part of the setting that names it.
func checkNoOtherManifests(target, name string, entries map[string][]byte) error {
	existing, err := os.ReadDir(target)
	for _, entry := range existing {
		if _, isExported := entries[name+entry.Name()]; !isExported {
			return fmt.Errorf("%s is not a part of the site, but would be read with its directory: move it away", filepath.Join(target, entry.Name()))
		}
	}
	return err
}

func writeEntry(root *os.Root, name string, content []byte) error {
	fileMode, dirMode := fs.FileMode(0o644), fs.FileMode(0o755)
	if isSecret(name, content) {
		fileMode, dirMode = 0o600, 0o700
	}
	if !strings.HasSuffix(name, "/") {
		parent, err := root.Open(path.Dir(name))
		if err != nil {
			return err
		}
		defer parent.Close()
		if err := atomicfile.Write(fmt.Sprintf("/proc/self/fd/%d/%s", parent.Fd(), path.Base(name)), bytes.NewReader(content), fileMode); err != nil {
			return fmt.Errorf("write %s: %w", filepath.Join(root.Name(), name), err)
		}
		return nil
	}
	if err := root.MkdirAll(name, dirMode); err != nil || !isSecret(name, nil) {
		return err
	}
	return root.Chmod(name, dirMode)
}
