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
)

// largest is the most that a file may have: what the API takes of one object.
const largest = 3 << 20

// Wish is what a directory asks for.
type Wish struct {
	Pods map[types.UID]*v1.Pod
	// Broken are the files that cannot be used, by name; the directory itself is "".
	Broken map[string]error
}

// Keeps says whether a static pod that runs is to go on. A mistake in its file does not end it.
func (w Wish) Keeps(pod *v1.Pod) bool {
	return w.Pods[pod.UID] != nil || w.Broken[""] != nil || w.Broken[pod.Annotations[FileAnnotation]] != nil
}

// Dir is a directory of static pods. One goroutine uses it.
type Dir struct {
	Path string // "": there is none
	Node string

	wish       *Wish
	read, seen string // the files' names, sizes and times: when they were read, and at the last look
}

// Look returns what the directory asks for. It reads the files when they have changed and then stayed so since the last
// look: one that is being written may make sense before its end. changed says that it did.
func (d *Dir) Look() (w Wish, changed bool) {
	files, state, err := d.list()
	settled := state == d.seen
	d.seen = state
	if d.wish != nil && (state == d.read || !settled) {
		return *d.wish, false
	}
	w = Wish{Pods: map[types.UID]*v1.Pod{}, Broken: map[string]error{}}
	if err != nil {
		w.Broken[""] = err
	}
	from := map[string]string{} // files, by pod
	for _, name := range slices.Sorted(maps.Keys(files)) {
		list, err := d.parse(name, files[name])
		for _, p := range list {
			id := p.Namespace + "/" + p.Name
			if other, twice := from[id]; twice {
				err = fmt.Errorf("pod %s is in %s already", id, other)
				continue
			}
			from[id], w.Pods[p.UID] = name, p
		}
		if err != nil {
			w.Broken[name] = fmt.Errorf("%s: %w", filepath.Join(d.Path, name), err)
		}
	}
	d.wish, d.read = &w, state
	return w, true
}

// list returns the files that may have pods, nil for one that leads nowhere. What editors and dpkg leave beside them has none.
func (d *Dir) list() (files map[string]fs.FileInfo, state string, err error) {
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

func (d *Dir) parse(name string, fi fs.FileInfo) ([]*v1.Pod, error) {
	switch {
	case fi == nil || !fi.Mode().IsRegular():
		return nil, errors.New("it is no file, nor a link to one")
	case fi.Size() > largest:
		return nil, fmt.Errorf("it has more than %d MiB", largest>>20)
	}
	text, err := os.ReadFile(filepath.Join(d.Path, name))
	if err != nil {
		return nil, err
	}
	list, err := Parse(text, name, d.Node)
	if err == nil && len(list) == 0 { // as a full disk or a power cut leaves one
		err = errors.New("it has no pod: remove it to end those that it had")
	}
	return list, err
}
