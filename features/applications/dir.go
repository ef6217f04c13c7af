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
	files []string
	dirs  []string
	// modTimeNanos is the latest modification time of the files, in nanoseconds since 1970.
	modTimeNanos int64
	// fileMetadataHash is a hash of the files' names, sizes and modification times, so a touched or reinstalled file is applied
	// again.
	fileMetadataHash string
	// fileModesAndOwners lists the files' modes and owners, so that fixing them triggers a new sync.
	fileModesAndOwners string
	// ignoredFiles lists the files that may have been manifests, such as db.yaml.bak if there is no db.yaml.
	ignoredFiles []string
	// ignoredFilesHash is like fileMetadataHash, so that a change of those files can clear a suspected rename.
	ignoredFilesHash string
	// possibleRenames has an element for each combination of the first maxCombinedRenames ignored files.
	possibleRenames []possibleRename
	err             error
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
		e.err = errors.Join(e.err, ValidName(name), e.addPath(path, path, maxDirectoryDepth))
		all[name] = e
	}
	return all, nil
}

// addPath adds the manifests at path, and hashes them as if they were at originalPath.
func (e *entry) addPath(path, originalPath string, depth int) error {
	fi, err := os.Stat(path)
	switch {
	case err != nil && depth < maxDirectoryDepth && !isManifest(path) && hasVanished(path): // such as a temporary file
	case err != nil:
		return err
	case depth == 0:
		return fmt.Errorf("%s is nested too deeply", path)
	case fi.Mode().IsRegular() && isManifest(originalPath):
		e.files = append(e.files, path)
		e.modTimeNanos = max(e.modTimeNanos, fi.ModTime().UnixNano())
		if st, ok := fi.Sys().(*syscall.Stat_t); ok {
			e.fileModesAndOwners += fmt.Sprintln(st.Mode, st.Uid, st.Gid)
		}
		e.fileMetadataHash = extendHash(e.fileMetadataHash, originalPath, fi)
		for i, r := range e.possibleRenames {
			e.possibleRenames[i].earlierHash = extendHash(r.earlierHash, originalPath, fi)
		}
	case fi.Mode().IsRegular():
		e.addIgnoredFile(path, fi)
	case fi.IsDir():
		e.dirs = append(e.dirs, path)
		names, err := os.ReadDir(path)
		for _, n := range names {
			if !strings.HasPrefix(n.Name(), ".") && n.Name() != "lost+found" {
				err = errors.Join(err, e.addPath(filepath.Join(path, n.Name()), filepath.Join(originalPath, n.Name()), depth-1))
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

// readManifests parses the entry's files and returns their objects as compressed YAML. It calls warn for each file
// of which a part is ignored.
func (e entry) readManifests(warn func(string)) ([]byte, error) {
	var all []*unstructured.Unstructured
	var parser manifest.Parser
	size, version := int64(0), ""
	for _, name := range e.files {
		if fi, err := os.Stat(name); err == nil {
			size += fi.Size()
		}
		if size > maxManifestSize {
			return nil, fmt.Errorf("the manifests are larger than %d MiB", maxManifestSize>>20)
		}
		text, err := inputlimit.Manifests.ReadFile(name)
		if err != nil {
			return nil, explainPermissionError(err)
		}
		objects, err := parser.Parse(text)
		if err == nil && len(bytes.TrimSpace(bytes.TrimPrefix(text, []byte("\ufeff")))) == 0 { // a full disk or a power failure can leave an empty file
			err = errors.New("the file is empty: remove it to prune its objects")
		}
		if err != nil {
			return nil, fmt.Errorf("%s: %w", name, err)
		}
		if err := yamlfile.CheckManifests(text); err != nil {
			warn(fmt.Sprintf("%s: %.2000v", name, err))
		}
		all, version = append(all, objects...), cmp.Or(version, VersionOf(text))
	}
	if len(all) == 0 {
		return nil, errors.New("the application has no objects: remove it to prune its previous objects")
	}
	if _, err := decodeRenderedChart(all); err != nil {
		return nil, err
	}
	text, err := Format(all)
	if err != nil {
		return nil, err
	}
	return compress(WithVersion(text, version))
}

// ignoredFilesFingerprint changes with the ignored files that may have been manifests.
func ignoredFilesFingerprint(entries map[string]entry) (state string) {
	for _, name := range slices.Sorted(maps.Keys(entries)) {
		state += entries[name].ignoredFilesHash
	}
	return state
}

// fingerprint changes whenever the manifests of a scan do. It leaves out the ignored files, which may never be at rest.
func fingerprint(entries map[string]entry, err error) string {
	state := fmt.Sprint(err)
	for _, name := range slices.Sorted(maps.Keys(entries)) {
		state += fmt.Sprint(name, entries[name].fileMetadataHash, entries[name].fileModesAndOwners, entries[name].err)
	}
	return state
}
