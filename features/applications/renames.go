package applications

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"

	"k8s.io/apimachinery/pkg/util/sets"

	"github.com/tripod-cluster/tripod/internal/host/inputlimit"
)

// possibleRename is the fileMetadataHash that an entry had if some ignored files were manifests. file is one of them.
type possibleRename struct{ file, earlierHash string }

// maxCombinedRenames is the number of ignored files of which every combination is hashed.
const maxCombinedRenames = 8

// manifestWithSuffix matches a manifest's path to which a rename has appended something, such as .bak or -disabled.
var manifestWithSuffix = regexp.MustCompile(`(?i)^(.*\.(?:ya?ml|json))[^/]+$`)

// wasRenamedToIgnored reports whether dir has an application's files, with the given metadata hash, under an ignored name
// such as shop.yaml.bak. The backup of an earlier version has another hash.
func wasRenamedToIgnored(dir, application, hash string) (bool, error) {
	names, err := os.ReadDir(dir)
	if err != nil {
		return false, err
	}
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
	return false, nil
}

// addIgnoredFile notes a file such as db.yaml.bak if there is no db.yaml.
func (e *entry) addIgnoredFile(path string, fi fs.FileInfo) {
	original := manifestWithSuffix.ReplaceAllString(path, "$1")
	if !isManifest(original) || slices.Contains(e.files, original) {
		return
	}
	e.ignoredFiles, e.ignoredFilesHash = append(e.ignoredFiles, path), extendHash(e.ignoredFilesHash, path, fi)
	if len(e.ignoredFiles) > maxCombinedRenames {
		return
	}
	for _, r := range append([]possibleRename{{earlierHash: e.fileMetadataHash}}, e.possibleRenames...) {
		e.possibleRenames = append(e.possibleRenames, possibleRename{path, extendHash(r.earlierHash, original, fi)})
	}
}

// checkNotRenamed fails if the only change since the entry had storedHash is that manifests got ignored names. The
// backup of an earlier version gives another hash.
func (e entry) checkNotRenamed(storedHash string) error {
	for _, r := range e.possibleRenames {
		if r.earlierHash == storedHash {
			return fmt.Errorf("%s was renamed to an ignored name: rename it back, or remove it to prune its objects; a change to another file can prune them too", r.file)
		}
	}
	return nil
}

// checkIgnoredFilesHaveNoPrunedObjects covers an entry that has too many ignored files for checkNotRenamed. It fails
// if one of them has an object that is in the stored manifests, but not in the next ones. Both are compressed.
func (e entry) checkIgnoredFilesHaveNoPrunedObjects(stored, next []byte) error {
	if len(e.ignoredFiles) <= maxCombinedRenames {
		return nil
	}
	pruned := refsInCompressed(stored).Difference(refsInCompressed(next))
	if len(pruned) == 0 {
		return nil
	}
	var size int64
	for _, name := range e.ignoredFiles {
		fi, err := os.Stat(name)
		if err != nil || fi.Size() > maxManifestSize {
			continue
		}
		if size += fi.Size(); size > maxManifestSize {
			return fmt.Errorf("ignored files such as %s may be renamed manifests, and have more than %d MiB together: move them elsewhere", name, maxManifestSize>>20)
		}
		text, _ := inputlimit.Manifests.ReadFile(name) // A file that controld cannot read was no manifest.
		if refsIn(text).Intersection(pruned).Len() > 0 {
			return fmt.Errorf("%s has an ignored name, so its objects would be pruned: rename it to keep them, or remove it", name)
		}
	}
	return nil
}

// refsIn returns the objects of manifests, and none for any other text.
func refsIn(text []byte) sets.Set[Ref] {
	refs := sets.New[Ref]()
	objects, _ := Parse(text)
	for _, o := range objects {
		refs.Insert(refOf(o))
	}
	return refs
}

func refsInCompressed(manifests []byte) sets.Set[Ref] {
	text, _ := decompress(manifests, 4*maxManifestSize) // The record of a removed application has no manifests.
	return refsIn(text)
}
