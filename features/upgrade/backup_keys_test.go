package upgrade

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/api/upkeepapi"
	"github.com/tripod-cluster/tripod/features/supply"
)

func TestRollback_RefusesReleaseWithoutBackupKeys(t *testing.T) {
	for _, c := range []struct {
		from, config string
		wantRefused  bool
	}{
		{"0.1.0~2203", "# comment\nbackupKeep: 7", true},
		{"0.1.0~2203", `{"BackupS3": {}}`, true},
		{"0.1.0~2203", "#backupKeep: 7\nsnapshotSSH: {address: 'backups:22'}", false},
		{"0.2.0", "backupKeep: 7", false},
	} {
		k := newFakeClusterWithDatabase(t, Plan{}).coordinator
		k.Supply, k.ConfigFile = &supply.Replicator{Records: k.Records}, t.TempDir()+"/controld.yaml"
		must(t, os.WriteFile(k.ConfigFile, []byte(c.config), 0o600))
		plan := Plan{ID: "id", Request: Request{To: "0.3.0"}, Stage: Done, At: 1, Hosts: []Host{{Role: Peer, Name: "a", Before: upkeepapi.Versions{"controld": c.from}}}}
		must(t, k.Records.Write(t.Context(), map[string]any{planKey: plan.storedPlan()}))
		if _, err := k.Command(t.Context(), "back", nil); (err != nil) != c.wantRefused || strings.Contains(fmt.Sprint(err), "remove the keys") != c.wantRefused {
			t.Errorf("%+v: got %v", c, err)
		}
	}
}

func TestRollback_RefusesReleaseWithoutBackupsDuringVolumeRestore(t *testing.T) {
	for from, wantRefused := range map[string]bool{"0.1.0~2203": true, "0.2.0": false} {
		k := newFakeClusterWithDatabase(t, Plan{}).coordinator
		k.Supply = &supply.Replicator{Records: k.Records}
		plan := Plan{ID: "id", Request: Request{To: "0.3.0"}, Stage: Done, At: 1, Hosts: []Host{{Role: Peer, Name: "a", Before: upkeepapi.Versions{"controld": from}}}}
		restore := sitebackup.Restore{Claim: sitebackup.Claim{Namespace: "shop", Name: "data"}}
		must(t, k.Records.Write(t.Context(), map[string]any{planKey: plan.storedPlan(), sitebackup.RestoresPrefix + restore.Key(): restore}))
		if _, err := k.Command(t.Context(), "back", nil); (err != nil) != wantRefused || strings.Contains(fmt.Sprint(err), "PVC shop/data") != wantRefused {
			t.Errorf("rollback to %s: got %v, want refused=%t", from, err, wantRefused)
		}
	}
}
