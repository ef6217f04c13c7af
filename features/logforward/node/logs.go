package node

import (
	"errors"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	podlogsnode "github.com/tripod-cluster/tripod/features/podlogs/node"
)

// Logs says where a node's container logs are.
type Logs struct {
	// Dir has the files NAMESPACE_POD_UID/CONTAINER/N.log, and the rotated N.log.TIME.
	Dir string
	// Ended lists the runs whose files were moved out of Dir.
	Ended func() []podlogsnode.EndedRun
}

// location is where a log file is, and whose it is.
type location struct {
	path string
	// order sorts the files of a run, oldest first.
	order string
	// run is UID/CONTAINER/RESTARTS, and prefix begins each of its messages.
	run, prefix string
	// endedDir is the directory of an ended run, or "".
	endedDir string
}

func locate(path, namespace, pod, uid, container, restarts string) location {
	order := filepath.Base(path)
	if order = strings.TrimPrefix(order, restarts+".log."); order == restarts+".log" {
		order = "last" // The names of rotated files are times.
	}
	return location{path: path, order: order, run: uid + "/" + container + "/" + restarts, prefix: namespace + "/" + pod + "/" + container + ": "}
}

// listLive returns the files in Dir. It calls visit for each directory before it reads it.
func (l Logs) listLive(visit func(dir string)) (files []location, err error) {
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
				if restarts, _, isLog := strings.Cut(name, ".log"); isLog {
					files = append(files, locate(filepath.Join(l.Dir, pod, container, name), parts[0], parts[1], parts[2], container, restarts))
				}
			}
		}
	}
	return files, err
}

func listEnded(run podlogsnode.EndedRun) (files []location, err error) {
	paths, err := run.LogFiles()
	for _, path := range paths {
		file := locate(path, run.Pod.Namespace, run.Pod.Name, string(run.Pod.UID), run.Container, strconv.Itoa(run.Restart))
		file.endedDir = run.Dir
		files = append(files, file)
	}
	return files, err
}
