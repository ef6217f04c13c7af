package applications

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"path/filepath"
	"slices"

	"k8s.io/apimachinery/pkg/util/sets"
)

// filesAnnotation holds the fileIndex on the record's Secret. A peer of 0.2.0 keeps annotations when it writes a record.
const filesAnnotation = "tripod.dev/files"

// fileIndex says which file each object of a record's manifests came from. It distinguishes an object that an edit has
// removed from one whose file is missing.
type fileIndex struct {
	// Stamp is that of the manifests. A peer of 0.2.0 replaces those without updating the index.
	Stamp string `json:"stamp"`
	// Files are in the order of the manifests.
	Files []indexedFile `json:"files"`
}

type indexedFile struct {
	Name    string `json:"name"` // relative to the applications directory
	Objects int    `json:"objects"`
}

// change is the content of an entry that the cluster does not have yet.
type change struct {
	manifests []byte // compressed
	index     fileIndex
}

// hasFileIndex reports whether the record's index describes its manifests.
func (r *Record) hasFileIndex() bool { return r.Stamp != "" && r.files.Stamp == r.Stamp }

func decodeFileIndex(annotations map[string]string) (index fileIndex) {
	if json.Unmarshal([]byte(annotations[filesAnnotation]), &index) != nil {
		return fileIndex{}
	}
	return index
}

// refsInCompressed returns the objects of stored manifests in their order. The applier reports damaged manifests.
func refsInCompressed(manifests []byte) (refs []Ref) {
	text, _ := decompress(manifests, 4*maxManifestSize)
	objects, _ := Parse(text)
	for _, o := range objects {
		refs = append(refs, refOf(o).withDefaultNamespace())
	}
	return refs
}

// objectsOfMissingFiles maps each stored object to its file, if the next index lacks that file. The name is "" if it is
// unknown where the object came from.
func (r *Record) objectsOfMissingFiles(next fileIndex) map[Ref]string {
	present := sets.New[string]()
	for _, f := range next.Files {
		present.Insert(f.Name)
	}
	isMissing := func(f indexedFile) bool { return !present.Has(f.Name) }
	if r.hasFileIndex() && !slices.ContainsFunc(r.files.Files, isMissing) {
		return nil
	}
	if !r.hasFileIndex() && len(next.Files) == 1 && filepath.Dir(next.Files[0].Name) == "." {
		return nil // The application's only file is there, so the change is an edit.
	}
	var origins []string
	if r.hasFileIndex() {
		for _, f := range r.files.Files {
			origins = append(origins, slices.Repeat([]string{f.Name}, max(0, f.Objects))...)
		}
	}
	refs, missing := refsInCompressed(r.compressedManifests), map[Ref]string{}
	if len(origins) != len(refs) {
		origins = make([]string, len(refs))
	}
	for i, ref := range refs {
		if !present.Has(origins[i]) {
			missing[ref] = origins[i]
		}
	}
	return missing
}

// refuseChangesWithMissingFiles deletes from changes those that would prune an object only because its file is missing,
// and notes them as broken. An object that another file or application has is not pruned.
func (s *directorySync) refuseChangesWithMissingFiles(changes map[string]change) {
	atRisk := map[string]map[Ref]string{}
	for name, c := range changes {
		if r := s.records[name]; r != nil && r.Stamp != "" && !s.isSuperseded(r, s.entries[name]) {
			if objects := r.objectsOfMissingFiles(c.index); len(objects) > 0 {
				atRisk[name] = objects
			}
		}
	}
	// A refused change may have been the new home of another one's objects, so the others are checked again.
	for refused := true; refused && len(atRisk) > 0; {
		refused = false
		wanted := s.objectsAfter(changes)
		for name, objects := range atRisk {
			lost := slices.DeleteFunc(slices.Collect(maps.Keys(objects)), wanted.Has)
			if len(lost) == 0 {
				continue
			}
			first := slices.MinFunc(lost, func(a, b Ref) int { return cmp.Compare(a.String(), b.String()) })
			s.noteBroken(name, s.missingFileError(first, objects[first]))
			delete(changes, name)
			delete(atRisk, name)
			refused = true
		}
	}
}

// objectsAfter returns the objects that the manifests of all applications have once the changes are stored.
func (s *directorySync) objectsAfter(changes map[string]change) sets.Set[Ref] {
	manifests := map[string][]byte{}
	for name, r := range s.records {
		if r.Stamp != "" {
			manifests[name] = r.compressedManifests
		}
	}
	for name, c := range changes {
		if r := s.records[name]; r == nil || !s.isSuperseded(r, s.entries[name]) {
			manifests[name] = c.manifests
		}
	}
	objects := sets.New[Ref]()
	for _, compressed := range manifests {
		objects.Insert(refsInCompressed(compressed)...)
	}
	return objects
}

func (s *directorySync) missingFileError(object Ref, file string) error {
	if file == "" {
		return fmt.Errorf("no file has %s any more, and it is unknown whether its file was edited or is missing, so the application stays unchanged: "+
			"put the object back; to delete it, remove it from its file after the application is applied", object)
	}
	return fmt.Errorf("%s is missing and no other file has its %s, so the application stays unchanged: "+
		"put the file back, or delete its objects with `echo '# removed' | install -D -m 644 /dev/stdin %[1]s`", filepath.Join(s.Dir, file), object)
}

// indexStoredFiles adds the file index to the records that a peer of 0.2.0 has stored, if this directory has their files.
func (s *directorySync) indexStoredFiles() (indexed []*Record) {
	for name, r := range s.records {
		e := s.entries[name]
		if !s.covers(name) || r.hasFileIndex() || r.Stamp == "" || r.Stamp != e.fileMetadataHash || s.errorsByApplication[name] != "" {
			continue
		}
		// If the files cannot be read again, the record stays without an index, which only refuses more changes.
		if c, err := e.readManifests(s.Dir, func(string) {}); err == nil {
			r.files, indexed = c.index, append(indexed, r)
		}
	}
	return indexed
}
