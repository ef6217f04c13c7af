package upgrade

import (
	"fmt"
	"testing"

	"github.com/tripod-cluster/tripod/api/sitebackup"
)

func TestRollback_RefusedUntilEveryPeerWouldKeepTheBackupSets(t *testing.T) {
	settings := &fakeSiteSettings{files: map[string]PeerFile{"a": {BackupKeep: 30}, "b": {BackupKeep: 7}}}
	k := newUpgradeFrom(t, oldVersion, 3, settings).coordinator
	state := sitebackup.State{KeepForRollback: map[string]int{"daily": 7, "monthly": 12, "pinned": 9}}
	must(t, k.Records.Write(t.Context(), map[string]any{sitebackup.StateKey: state}))
	_, err := k.Command(t.Context(), "back", nil)
	checkContains(t, fmt.Sprint(err), "\n  monthly, pinned\n", "backupKeep in controld.yaml on every peer to 12 plus")

	settings.files["b"] = PeerFile{BackupKeep: 12}
	_, err = k.Command(t.Context(), "back", nil)
	must(t, err)
}
