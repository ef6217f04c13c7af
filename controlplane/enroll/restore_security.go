package enroll

import (
	"github.com/tripod-cluster/tripod/internal/admincredential"
	"github.com/tripod-cluster/tripod/internal/records"
	"github.com/tripod-cluster/tripod/internal/security"
	"github.com/tripod-cluster/tripod/store"
)

// announceSecurityChange tells the operator if restoring s changes the settings of a hardened cluster.
func announceSecurityChange(stateDir string, s *store.Store, printf func(string, ...any)) {
	current, err := security.Load(stateDir)
	if err != nil || !current.Hardened() {
		return // A damaged copy must not prevent a restore.
	}
	announceUndoneRevocation(stateDir, s, printf)
	var restored security.Settings
	if _, err := (records.Store{Local: s}).Get(security.Key, &restored); err != nil || restored == current {
		return
	}
	printf("The security settings return to those of the snapshot. `controld harden` changes them afterwards.\n  current:  %s\n  snapshot: %s\n", current, restored)
	if !restored.Hardened() {
		printf("Until then, the cluster does not encrypt Secrets with its own key, and copies of the current admin kubeconfig have no\npermissions. Each peer reissues its own admin kubeconfig.\n")
	}
}

// announceUndoneRevocation warns if admin kubeconfigs have been revoked since the snapshot.
func announceUndoneRevocation(stateDir string, s *store.Store, printf func(string, ...any)) {
	current, _, err := admincredential.Load(stateDir)
	if err != nil || current.ID == "" {
		return
	}
	var restored admincredential.Series
	if _, err := (records.Store{Local: s}).Get(admincredential.Key, &restored); err == nil && restored != current {
		printf("warning: the admin kubeconfigs from the time of the snapshot become valid again: run `controld kubeconfig revoke-admin` afterwards\n")
	}
}
