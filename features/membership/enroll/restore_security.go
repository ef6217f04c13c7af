package enroll

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"

	"github.com/tripod-cluster/tripod/api/auth/admincredential"
	"github.com/tripod-cluster/tripod/api/security"
	"github.com/tripod-cluster/tripod/api/security/podsecurity"
	"github.com/tripod-cluster/tripod/api/siteconfig"
	"github.com/tripod-cluster/tripod/features/restore/restorestate"
	"github.com/tripod-cluster/tripod/internal/records"
	"github.com/tripod-cluster/tripod/store"
)

// rollBackSecurityFlag is the flag that sets RestoreOptions.RollBackSecurity.
const rollBackSecurityFlag = "--roll-back-security"

// currentSecurity returns the settings before the restore. It prefers those in replaced, which may be nil, because the
// peer's copy lags behind while hardening is in progress.
func currentSecurity(stateDir string, replaced *store.Store) security.Settings {
	if replaced != nil {
		var stored security.Settings
		if _, err := (records.Store{Local: replaced}).Get(security.Key, &stored); err == nil && stored.Hardened() {
			return stored
		}
	}
	own, _ := security.Load(stateDir) // A damaged copy must not prevent a restore.
	return own
}

// addedSecurity says what a restored cluster has that its snapshot lacks.
type addedSecurity struct{ hardening, baseline bool }

// keepSecuritySettings gives s the stricter of its own and the current security settings, unless the operator rolls
// them back. replaced may be nil.
func (o *RestoreOptions) keepSecuritySettings(s, replaced *store.Store, printf func(string, ...any)) (added addedSecurity, err error) {
	current := currentSecurity(o.Config.StateDir, replaced)
	var snapshot security.Record
	if _, err := (records.Store{Local: s}).Get(security.Key, &snapshot); err != nil {
		return added, fmt.Errorf("read the snapshot's security settings: %w: try another snapshot", err)
	}
	enforcement, err := podsecurity.ReadEnforcement(s)
	if err != nil {
		return added, err
	}
	added.baseline = !enforcement.IsOn()
	stricter := snapshot.Stricter(current)
	if added.baseline && (o.RollBackSecurity || stricter.Profile != security.CIS) {
		printf("The snapshot is from before Pod Security was enforced. The cluster exempts the namespaces whose workloads need that,\nand `controld status` lists them.\n")
	}
	switch {
	case !current.Hardened() || snapshot.Settings == current:
		return added, nil
	case o.RollBackSecurity || stricter == snapshot.Settings:
		printf("The security settings return to those of the snapshot. `controld harden` changes them afterwards.\n  current:  %s\n  snapshot: %s\n", current, snapshot.Settings)
		if !snapshot.Hardened() {
			printf("The cluster replaces the legacy profile within minutes, unless `controld status` names an obstacle. Until then, it does not\nencrypt Secrets with its own key, and copies of the current admin kubeconfig have no permissions. Each peer reissues its own.\n")
		}
		return added, nil
	}
	printf("The stricter security settings stay. To return to those of the snapshot, restore with %s.\n  restored: %s\n  snapshot: %s\n",
		rollBackSecurityFlag, stricter, snapshot.Settings)
	value, err := json.Marshal(security.NewRecord(stricter))
	if err != nil {
		return added, err
	}
	added.hardening = !snapshot.Hardened()
	return added, putKey(s, security.Key, value)
}

// keepRevocations withholds the access that was revoked since the snapshot, and says how to get it back.
func (o *RestoreOptions) keepRevocations(ctx context.Context, s, replaced *store.Store, keys restorestate.Keyring, added addedSecurity, printf func(string, ...any)) error {
	if o.RollBackSecurity {
		printf("Roles, bindings, ServiceAccounts and Pod Security labels return to the snapshot, with any access that was revoked since.\n")
		return nil
	}
	changes, err := restorestate.KeepRevocations(ctx, s, replaced, keys, added.baseline)
	printList(printf, "This access was removed after the snapshot, and is withheld. To get some of it back, grant it again with kubectl.\n"+
		"To get all of it back, restore with "+rollBackSecurityFlag, changes.Withheld)
	printList(printf, "This access was removed too, but returns because restored workloads or the cluster need it", changes.Needed)
	printList(printf, "These namespaces keep their current Pod Security labels. A stricter one may reject the snapshot's pods. Change them with\n"+
		"`kubectl label`, or restore with "+rollBackSecurityFlag, changes.PodSecurity)
	return err
}

// keepOwnSiteSettings keeps the site's settings on a peer that has lost its store but has its copy of them.
func (o *RestoreOptions) keepOwnSiteSettings(ctx context.Context, s *store.Store, keys restorestate.Keyring, printf func(string, ...any)) error {
	state, err := siteconfig.ReadState(o.Config.StateDir)
	if err != nil || state.Record == nil {
		return err
	}
	kept, err := restorestate.KeepSiteSettings(ctx, s, *state.Record, keys)
	if kept && err == nil {
		printf("The site's settings stay as they are in this peer's copy, which is newer than the snapshot.\n")
	}
	return err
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
