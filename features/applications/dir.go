package applications

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/tripod-cluster/tripod/features/applications/internal/manifest"
	"github.com/tripod-cluster/tripod/internal/host/inputlimit"
	"github.com/tripod-cluster/tripod/internal/host/yamlfile"
)

// entry is one application in the applications directory: a file or a subdirectory.
type entry struct {
	// paths are at the top of the applications directory.
	paths []string
	files []string
	dirs  []string
	// modTimeNanos is the latest modification time of the files, in nanoseconds since 1970.
	modTimeNanos int64
	// fileMetadataHash is a hash of the files' names, sizes and modification times, so a touched or reinstalled file is applied
	// again.
	fileMetadataHash string
	// fileModesAndOwners lists the files' modes and owners, so that fixing them triggers a new sync.
	fileModesAndOwners string
	err                error
}

var manifestExtensions = []string{".yaml", ".yml", ".json"}

func isManifest(name string) bool {
	return slices.Contains(manifestExtensions, strings.ToLower(filepath.Ext(name)))
}

// ValidName returns an error if name is not a valid application name.
func ValidName(name string) error {
	if len(validation.IsDNS1123Subdomain(secretPrefix+name)) > 0 {
		return fmt.Errorf("%q is not a valid application name: use lowercase letters, digits, dots and hyphens", name)
	}
	return nil
}

var backupSuffix = regexp.MustCompile(`(~|\.(bak|old|orig|dpkg-\w+))$`)

const maxDirectoryDepth = 8

// isIgnored reports whether a path at the top of the applications directory is not an application.
func isIgnored(path string) bool {
	name := strings.ToLower(filepath.Base(path))
	fi, err := os.Stat(path)
	return strings.HasPrefix(name, ".") || name == "lost+found" || backupSuffix.MatchString(name) || err == nil && !fi.IsDir() && !isManifest(name)
}

// scanDirectory lists the applications in dir without reading their files. It ignores the backup files of editors and
// dpkg.
func scanDirectory(dir string) (map[string]entry, error) {
	names, err := os.ReadDir(dir)
	if err != nil {
		return nil, err
	}
	all := map[string]entry{}
	for _, n := range names {
		path, name := filepath.Join(dir, n.Name()), strings.ToLower(n.Name())
		if isIgnored(path) {
			continue
		}
		if fi, err := os.Stat(path); isManifest(name) && (err != nil || !fi.IsDir()) {
			name = strings.TrimSuffix(name, filepath.Ext(name))
		}
		e := all[name]
		e.paths = append(e.paths, path)
		e.err = errors.Join(e.err, ValidName(name), e.addPath(path, maxDirectoryDepth))
		all[name] = e
	}
	return all, nil
}

// Paths returns the files and directories at the top of dir that make up an application. A missing dir has none.
func Paths(dir, name string) ([]string, error) {
	entries, err := scanDirectory(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	return entries[name].paths, err
}

// addPath adds the manifests at path.
func (e *entry) addPath(path string, depth int) error {
	fi, err := os.Stat(path)
	switch {
	case err != nil && depth < maxDirectoryDepth && !isManifest(path) && hasVanished(path): // such as a temporary file
	case err != nil:
		return err
	case depth == 0:
		return fmt.Errorf("%s is nested too deeply", path)
	case fi.Mode().IsRegular() && isManifest(path):
		e.files = append(e.files, path)
		e.modTimeNanos = max(e.modTimeNanos, fi.ModTime().UnixNano())
		if st, ok := fi.Sys().(*syscall.Stat_t); ok {
			e.fileModesAndOwners += fmt.Sprintln(st.Mode, st.Uid, st.Gid)
		}
		e.fileMetadataHash = extendHash(e.fileMetadataHash, path, fi)
	case fi.IsDir():
		e.dirs = append(e.dirs, path)
		names, err := os.ReadDir(path)
		for _, n := range names {
			if !strings.HasPrefix(n.Name(), ".") && n.Name() != "lost+found" {
				err = errors.Join(err, e.addPath(filepath.Join(path, n.Name()), depth-1))
			}
		}
		return err
	}
	return nil
}

// hasVanished is false for a link whose target is missing.
func hasVanished(path string) bool {
	_, err := os.Lstat(path)
	return errors.Is(err, fs.ErrNotExist)
}

func extendHash(hash, path string, fi fs.FileInfo) string {
	return fmt.Sprintf("%.8x", sha256.Sum256(fmt.Append(nil, hash, path, fi.Size(), " ", fi.ModTime().UnixNano())))
}

// checkReadable fails if one of the entry's files cannot be opened. A change of permissions does not change the stamp.
func (e entry) checkReadable() error {
	for _, name := range e.files {
		f, err := os.Open(name)
		if err != nil {
			return explainPermissionError(err)
		}
		_ = f.Close()
	}
	return nil
}

func explainPermissionError(err error) error {
	if errors.Is(err, fs.ErrPermission) {
		return fmt.Errorf("%w: let the user controld read it", err)
	}
	return err
}

// readManifests parses the entry's files, which are below dir. It calls warn for each file of which a part is ignored.
func (e entry) readManifests(dir string, warn func(string)) (change, error) {
	index := fileIndex{Stamp: e.fileMetadataHash}
	var all []*unstructured.Unstructured
	var parser manifest.Parser
	size, version := int64(0), ""
	for _, name := range e.files {
		if fi, err := os.Stat(name); err == nil {
			size += fi.Size()
		}
		if size > maxManifestSize {
			return change{}, fmt.Errorf("the manifests are larger than %d MiB", maxManifestSize>>20)
		}
		text, err := inputlimit.Manifests.ReadFile(name)
		if err != nil {
			return change{}, explainPermissionError(err)
		}
		objects, err := parser.Parse(text)
		if err == nil && len(bytes.TrimSpace(bytes.TrimPrefix(text, []byte("\ufeff")))) == 0 { // a full disk or a power failure can leave an empty file
			err = errors.New("the file is empty: put its content back, or write a comment into it if it is to have no objects")
		}
		if err != nil {
			return change{}, fmt.Errorf("%s: %w", name, err)
		}
		if err := yamlfile.CheckManifests(text); err != nil {
			warn(fmt.Sprintf("%s: %.2000v", name, err))
		}
		relative, err := filepath.Rel(dir, name)
		if err != nil {
			return change{}, err
		}
		index.Files = append(index.Files, indexedFile{Name: relative, Objects: len(objects)})
		all, version = append(all, objects...), cmp.Or(version, VersionOf(text))
	}
	if len(all) == 0 {
		return change{}, errors.New("the application has no objects: put them back, or delete it with `controld applications remove`")
	}
	if _, err := decodeRenderedChart(all); err != nil {
		return change{}, err
	}
	text, err := Format(all)
	if err != nil {
		return change{}, err
	}
	manifests, err := compress(WithVersion(text, version))
	return change{manifests: manifests, index: index}, err
}

// fingerprint changes whenever the manifests of a scan do.
func fingerprint(entries map[string]entry, err error) string {
	state := fmt.Sprint(err)
	for _, name := range slices.Sorted(maps.Keys(entries)) {
		state += fmt.Sprint(name, entries[name].fileMetadataHash, entries[name].fileModesAndOwners, entries[name].err)
	}
	return state
}
