package node

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
)

// Logs says where a node's container logs are.
type Logs struct {
	// Dir has the files NAMESPACE_POD_UID/CONTAINER/N.log, and the rotated N.log.TIME.
	Dir string
	// Ended lists the files that were moved out of Dir.
	Ended func() ([]File, error)
}

// File is a log file of a container.
type File struct {
	// Path ends with N.log or N.log.TIME, where N is the restart count.
	Path                              string
	Namespace, Pod, PodUID, Container string
}

// listLive returns the files in Dir. It calls visit for each directory before it reads it.
func (l Logs) listLive(visit func(dir string)) (files []File, err error) {
	list := func(dir string, wantDirs bool) (names []string) {
		visit(dir)
		entries, readErr := os.ReadDir(dir)
		err = errors.Join(err, ignoreMissing(readErr))
		for _, entry := range entries {
			if wantDirs && entry.IsDir() || !wantDirs && entry.Type().IsRegular() {
				names = append(names, entry.Name())
			}
		}
		return names
	}
	for _, pod := range list(l.Dir, true) {
		parts := strings.SplitN(pod, "_", 3)
		if len(parts) < 3 {
			continue
		}
		for _, container := range list(filepath.Join(l.Dir, pod), true) {
			for _, name := range list(filepath.Join(l.Dir, pod, container), false) {
				if strings.Contains(name, ".log") {
					files = append(files, File{Path: filepath.Join(l.Dir, pod, container, name), Namespace: parts[0], Pod: parts[1], PodUID: parts[2], Container: container})
				}
			}
		}
	}
	return files, err
}
