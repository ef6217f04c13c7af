package applications

import (
	"bytes"
	"encoding/json"
	"maps"
	"os"
	"path/filepath"

	"github.com/tripod-cluster/tripod/internal/host/atomicfile"
)

// ledgerFile is in the applications directory, so that it is absent when the directory is new or not mounted.
const ledgerFile = ".told"

// ledgerClusterKey holds the ClusterHistory.ID in the file. No application can have this name.
const ledgerClusterKey = ".cluster"

// ledger maps each application in a directory to the stamp that was last stored in the cluster. It distinguishes an
// operator's change from a difference caused by a restored snapshot, a new peer ID, or a replaced directory.
type ledger map[string]string

// readLedger returns an empty ledger if the file is missing, damaged or from another cluster.
func readLedger(dir, peer, cluster string, records map[string]*Record) ledger {
	text, err := os.ReadFile(filepath.Join(dir, ledgerFile))
	l := ledger{}
	if err == nil && len(text) == 0 { // Format 1 wrote an empty file, and trusted the records.
		for name, r := range records {
			if stamp := r.Holders[peer]; stamp != "" {
				l[name] = stamp
			}
		}
		return l
	}
	if err != nil || json.Unmarshal(text, &l) != nil || l == nil {
		return ledger{}
	}
	if owner := l[ledgerClusterKey]; owner != "" && owner != cluster {
		return ledger{}
	}
	delete(l, ledgerClusterKey)
	return l
}

func (l ledger) write(dir, cluster string) error {
	stored := maps.Clone(l)
	if cluster != "" {
		stored[ledgerClusterKey] = cluster
	}
	text, err := json.Marshal(stored)
	if err != nil {
		return err
	}
	path := filepath.Join(dir, ledgerFile)
	if old, err := os.ReadFile(path); err == nil && bytes.Equal(old, text) {
		return nil
	}
	return atomicfile.Write(path, bytes.NewReader(text), 0o600)
}
