package network

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
)

// resultsDir is where the runtime's CNI library caches the plugin results for each pod.
const resultsDir = "/var/lib/cni/results"

// removeCorruptCNIResults removes cached CNI results that a power cut or a full disk left empty or truncated, because they block
// the teardown of their sandbox. The library writes in place, so a file is removed only if it is corrupt in two
// consecutive scans. seen is the bad set that the previous call returned.
func removeCorruptCNIResults(dir string, seen map[string]bool) (bad map[string]bool, removed int, err error) {
	entries, err := os.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, 0, nil
	}
	if err != nil {
		return seen, 0, fmt.Errorf("scan for corrupt CNI results: %w", err)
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
			errs = append(errs, fmt.Errorf("remove a corrupt CNI result: %w", err))
			continue
		}
		removed++
	}
	return bad, removed, errors.Join(errs...)
}

// cleanCNIResultCache runs removeCorruptCNIResults once and logs the outcome.
func (n *Network) cleanCNIResultCache() {
	bad, removed, err := removeCorruptCNIResults(n.cfg.resultsDir, n.badResults)
	n.badResults = bad
	n.forgetRemovedCacheFiles()
	if err != nil {
		n.log.Warn("cannot remove corrupt CNI results; their pods cannot be torn down", "err", err)
	}
	if removed > 0 {
		n.log.Warn("removed corrupt CNI results left by a power cut or a full disk; their pods can now be torn down", "files", removed, "dir", n.cfg.resultsDir)
	}
}
