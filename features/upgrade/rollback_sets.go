package upgrade

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/tripod-cluster/tripod/api/sitebackup"
)

const (
	maxBackupKeep = 1000
	maxNamedSets  = 20
)

// describeLostSets lists the backup sets that 0.2.0 would delete with one of these files, followed by the step that keeps
// them. It reads what the leader has last seen at the destination, which may be out of reach during a rollback.
func (k *Coordinator) describeLostSets(files map[string]PeerFile) ([]string, error) {
	var state sitebackup.State
	if _, err := k.Records.Get(sitebackup.StateKey, &state); err != nil {
		return nil, err
	}
	lowest, highest := maxBackupKeep, 0
	for _, file := range files { // Any peer can become the leader.
		lowest = min(lowest, file.BackupKeep)
	}
	var lost []string
	for _, id := range slices.Sorted(maps.Keys(state.KeepForRollback)) {
		if needed := min(state.KeepForRollback[id], maxBackupKeep); needed > lowest {
			lost, highest = append(lost, id), max(highest, needed)
		}
	}
	if len(lost) == 0 {
		return nil, nil
	}
	names := strings.Join(lost[:min(len(lost), maxNamedSets)], ", ")
	if len(lost) > maxNamedSets {
		names += fmt.Sprintf(" and %d more", len(lost)-maxNamedSets)
	}
	return []string{names, fmt.Sprintf("To keep them, set backupKeep in controld.yaml on every peer to %d plus the number of backups that you expect "+
		"before the next upgrade, and run `systemctl reload controld` there. To give them up, run `controld backup delete SET`.", highest)}, nil
}
