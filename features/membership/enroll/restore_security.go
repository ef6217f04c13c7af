package enroll

import (
	"crypto/rand"
	"encoding/json"

	"github.com/tripod-cluster/tripod/api/auth/admincredential"
	"github.com/tripod-cluster/tripod/api/security"
	"github.com/tripod-cluster/tripod/internal/records"
	"github.com/tripod-cluster/tripod/store"
)

// announceSecurityChange tells the operator if restoring s changes the settings of a hardened cluster. It prefers
// the settings in replaced, which may be nil, because the peer's copy lags behind while hardening is in progress.
func announceSecurityChange(stateDir string, s, replaced *store.Store, printf func(string, ...any)) {
	current, _ := security.Load(stateDir) // A damaged copy must not prevent a restore.
	if replaced != nil {
		var stored security.Settings
		if _, err := (records.Store{Local: replaced}).Get(security.Key, &stored); err == nil && stored.Hardened() {
			current = stored
		}
	}
	if !current.Hardened() {
		return
	}
	var restored security.Settings
	if _, err := (records.Store{Local: s}).Get(security.Key, &restored); err != nil || restored == current {
		return
	}
	printf("The security settings return to those of the snapshot. `controld harden` changes them afterwards.\n  current:  %s\n  snapshot: %s\n", current, restored)
	if !restored.Hardened() {
		printf("Until then, the cluster does not encrypt Secrets with its own key, and copies of the current admin kubeconfig have no\npermissions. Each peer reissues its own admin kubeconfig.\n")
	}
}

// keepAdminRevocation keeps admin kubeconfigs revoked on a peer that has lost its store but has its copy of the series.
func keepAdminRevocation(stateDir string, s *store.Store, printf func(string, ...any)) error {
	series, _, _ := admincredential.Load(stateDir) // A damaged copy must not prevent a restore.
	var restored admincredential.Series
	if _, err := (records.Store{Local: s}).Get(admincredential.Key, &restored); err != nil || series.ID == "" || series == restored {
		return err
	}
	if restored.ID != "" { // Either series may have revoked the other.
		series.ID = rand.Text()
		printf("All admin kubeconfigs are revoked. Each peer reissues its own; create others with `controld kubeconfig`.\n")
	}
	value, err := json.Marshal(series)
	if err != nil {
		return err
	}
	return putKey(s, admincredential.Key, value)
}
