package node

import (
	"path/filepath"
	"strings"

	"github.com/tripod-cluster/tripod/nodeagent/cri"
)

// EndedRun is one run of a container in the archive.
type EndedRun struct {
	Pod       cri.Ref
	Container string
	Restart   int
	Dir       string
}

// EndedRuns returns the archived runs. It does no I/O.
func (a *Archive) EndedRuns() []EndedRun {
	a.mu.Lock()
	defer a.mu.Unlock()
	runs := make([]EndedRun, len(a.runs))
	for i, r := range a.runs {
		runs[i] = EndedRun{Pod: r.pod.ref, Container: r.container, Restart: r.restart, Dir: r.dir}
	}
	return runs
}

// LogFiles returns the paths of the run's log files, oldest first. A run that has been removed has none.
func (r EndedRun) LogFiles() (paths []string, err error) {
	entries, err := readDir(r.Dir)
	for _, entry := range entries {
		if !strings.Contains(entry.Name(), exitFile) { // This also excludes its temporary file.
			paths = append(paths, filepath.Join(r.Dir, entry.Name()))
		}
	}
	return paths, err
}
