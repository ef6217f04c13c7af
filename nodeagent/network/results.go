package network

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
)

// resultsDir is where the runtime's CNI library keeps what the plugins answered for each pod.
const resultsDir = "/var/lib/cni/results"

// cleanResults removes results that say nothing: a power cut, or a full disk, leaves them empty or cut off, and then no
// sandbox with such a one can be taken down. Without it, it can. The library writes them in place, so one that is bad
// for the first time may be under way: seen has the bad ones of the last look, and the new one is returned.
func cleanResults(dir string, seen map[string]bool) (bad map[string]bool, removed int, err error) {
	entries, err := os.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, 0, nil
	}
	if err != nil {
		return seen, 0, fmt.Errorf("look for emptied CNI results: %w", err)
	}
	bad = map[string]bool{}
	var errs []error
	for _, e := range entries {
		path := filepath.Join(dir, e.Name())
		b, err := os.ReadFile(path)
		if !e.Type().IsRegular() || err != nil || json.Valid(b) {
			continue
		}
		if !seen[e.Name()] {
			bad[e.Name()] = true
			continue
		}
		if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
			errs = append(errs, fmt.Errorf("remove an emptied CNI result: %w", err))
			continue
		}
		removed++
	}
	return bad, removed, errors.Join(errs...)
}

// lookAtResults is a turn of cleanResults.
func (n *Network) lookAtResults() {
	bad, removed, err := cleanResults(n.cfg.resultsDir, n.badResults)
	n.badResults = bad
	if err != nil {
		n.log.Warn("pods whose CNI result is empty cannot be taken down", "err", err)
	}
	if removed > 0 {
		n.log.Warn("emptied CNI results removed, their pods can be taken down now: a power cut or a full disk leaves them", "files", removed, "dir", n.cfg.resultsDir)
	}
}
