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

	"github.com/tripod-cluster/tripod/applications/internal/manifest"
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
	// possibleRenames has an element for each combination of the ignored files that may have been manifests.
	possibleRenames []possibleRename
	err             error
}

// possibleRename is the fileMetadataHash that an entry had if some ignored files were manifests. file is one of them.
type possibleRename struct{ file, earlierHash string }

const (
	// maxCombinedRenames allows every combination of eight files. A further file counts alone, and with all before it.
	maxCombinedRenames = 1<<8 - 1
	maxPossibleRenames = 1 << 11
)

// manifestWithSuffix matches a manifest's path to which a rename has appended something, such as .bak or -disabled.
var manifestWithSuffix = regexp.MustCompile(`(?i)^(.*\.(?:ya?ml|json))[^/]+$`)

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

// wasRenamedToIgnored reports whether dir has an application's files, with the given metadata hash, under an ignored name
// such as shop.yaml.bak. The backup of an earlier version has another hash.
func wasRenamedToIgnored(dir, application, hash string) (bool, error) {
	names, err := os.ReadDir(dir)
	namePattern := regexp.MustCompile("(?i)" + regexp.QuoteMeta(application))
	for _, n := range names {
		path, stem := filepath.Join(dir, n.Name()), namePattern.FindString(n.Name())
		if stem == "" || !isIgnored(path) {
			continue
		}
		for _, extension := range append([]string{""}, manifestExtensions...) {
			var e entry
			if e.addPath(path, filepath.Join(dir, stem+extension), maxDirectoryDepth) == nil && e.fileMetadataHash == hash {
				return true, nil
			}
		}
	}
	return false, err
}

// addPath adds the manifests at path, and hashes them as if they were at originalPath.
func (e *entry) addPath(path, originalPath string, depth int) error {
	fi, err := os.Stat(path)
	switch {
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

func extendHash(hash, path string, fi fs.FileInfo) string {
	return fmt.Sprintf("%.8x", sha256.Sum256(fmt.Append(nil, hash, path, fi.Size(), " ", fi.ModTime().UnixNano())))
}

// addIgnoredFile notes a file such as db.yaml.bak if there is no db.yaml.
func (e *entry) addIgnoredFile(path string, fi fs.FileInfo) {
	original := manifestWithSuffix.ReplaceAllString(path, "$1")
	if !isManifest(original) || slices.Contains(e.files, original) {
		return
	}
	combinedWith := []possibleRename{{earlierHash: e.fileMetadataHash}}
	if len(e.possibleRenames) < maxCombinedRenames {
		combinedWith = append(combinedWith, e.possibleRenames...)
	} else if len(e.possibleRenames) < maxPossibleRenames {
		combinedWith = append(combinedWith, e.possibleRenames[len(e.possibleRenames)-1]) // All such files were renamed.
	} else {
		return
	}
	for _, r := range combinedWith {
		e.possibleRenames = append(e.possibleRenames, possibleRename{path, extendHash(r.earlierHash, original, fi)})
	}
}

// checkNotRenamed fails if the only change since the entry had storedHash is that manifests got ignored names. The
// backup of an earlier version gives another hash.
func (e entry) checkNotRenamed(storedHash string) error {
	for _, r := range e.possibleRenames {
		if r.earlierHash == storedHash {
			return fmt.Errorf("%s was renamed to an ignored name: rename it back, or its objects are pruned when you remove it or change or touch another manifest of the application", r.file)
		}
	}
	return nil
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
		text, err := os.ReadFile(name)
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

// fingerprint changes whenever the result of a scan does.
func fingerprint(entries map[string]entry, err error) string {
	state := fmt.Sprint(err)
	for _, name := range slices.Sorted(maps.Keys(entries)) {
		state += fmt.Sprint(name, entries[name].fileMetadataHash, entries[name].fileModesAndOwners, entries[name].possibleRenames, entries[name].err)
	}
	return state
}
