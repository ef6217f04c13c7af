package static

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/tripod-cluster/tripod/internal/host/inputlimit"
)

// maxFileSize is the largest manifest that is read. It equals the API server's limit for one object.
const maxFileSize = 3 << 20

// Manifests is the parsed content of a static pod directory.
type Manifests struct {
	Pods map[types.UID]*v1.Pod
	// Broken has the error of each invalid file, by file name. The key "" holds an error of the directory itself.
	Broken map[string]error
}

// Keeps reports whether a running static pod should keep running. An error in its manifest does not stop it.
func (m Manifests) Keeps(pod *v1.Pod) bool {
	return m.Pods[pod.UID] != nil || m.Broken[""] != nil || m.Broken[pod.Annotations[FileAnnotation]] != nil
}

// Dir is a directory of static pod manifests. It is not safe for concurrent use.
type Dir struct {
	Path string // empty if static pods are disabled
	Node string

	cached                                    *Manifests
	lastParseFingerprint, lastScanFingerprint string // the names, sizes and modification times of the files at the last parse and at the last scan
}

// Scan returns the directory's manifests. It parses changed files only once they have been stable for two scans,
// because a partly written file can look valid. changed reports whether it parsed them.
func (d *Dir) Scan() (m Manifests, changed bool) {
	files, state, err := d.listManifestFiles()
	stable := state == d.lastScanFingerprint
	d.lastScanFingerprint = state
	if d.cached != nil && (state == d.lastParseFingerprint || !stable) {
		return *d.cached, false
	}
	m = Manifests{Pods: map[types.UID]*v1.Pod{}, Broken: map[string]error{}}
	if err != nil {
		m.Broken[""] = err
	}
	fileOf := map[string]string{} // file name by pod namespace and name
	for _, name := range slices.Sorted(maps.Keys(files)) {
		list, err := d.parseManifestFile(name, files[name])
		for _, p := range list {
			id := p.Namespace + "/" + p.Name
			if other, duplicate := fileOf[id]; duplicate {
				err = fmt.Errorf("pod %s is already defined in %s", id, other)
				continue
			}
			fileOf[id], m.Pods[p.UID] = name, p
		}
		if err != nil {
			m.Broken[name] = fmt.Errorf("%s: %w", filepath.Join(d.Path, name), err)
		}
	}
	d.cached, d.lastParseFingerprint = &m, state
	return m, true
}

// listManifestFiles returns the manifest files, with a nil FileInfo for a dangling symlink. It skips hidden files and the backups
// that editors and dpkg leave.
func (d *Dir) listManifestFiles() (files map[string]fs.FileInfo, state string, err error) {
	if d.Path == "" {
		return nil, "", nil
	}
	entries, err := os.ReadDir(d.Path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, "", nil
	}
	if err != nil {
		return nil, err.Error(), err
	}
	files = map[string]fs.FileInfo{}
	for _, e := range entries {
		name := e.Name()
		if strings.HasPrefix(name, ".") || !slices.Contains([]string{".yaml", ".yml", ".json"}, strings.ToLower(filepath.Ext(name))) {
			continue
		}
		state += "/" + name
		files[name] = nil
		if fi, err := os.Stat(filepath.Join(d.Path, name)); err == nil {
			files[name] = fi
			state += fmt.Sprint(" ", fi.Size(), fi.ModTime().UnixNano())
		}
	}
	return files, state, nil
}

func (d *Dir) parseManifestFile(name string, fi fs.FileInfo) ([]*v1.Pod, error) {
	switch {
	case fi == nil || !fi.Mode().IsRegular():
		return nil, errors.New("not a regular file or a symlink to one")
	case fi.Size() > maxFileSize:
		return nil, fmt.Errorf("file is larger than %d MiB", maxFileSize>>20)
	}
	text, err := inputlimit.File.ReadFile(filepath.Join(d.Path, name))
	if err != nil {
		return nil, err
	}
	list, err := Parse(text, name, d.Node)
	if err == nil && len(list) == 0 { // A full disk or a power failure can leave an empty file.
		err = errors.New("file contains no pod: delete the file to stop its pods")
	}
	return list, err
}
