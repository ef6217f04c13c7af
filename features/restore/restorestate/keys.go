package restorestate

import (
	"context"
	"errors"
	"slices"
	"strings"

	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/tripod-cluster/tripod/api/auth/admincredential"
	"github.com/tripod-cluster/tripod/api/auth/credentials"
	"github.com/tripod-cluster/tripod/api/security"
	"github.com/tripod-cluster/tripod/api/siteconfig"
	"github.com/tripod-cluster/tripod/controlplane/seal"
	"github.com/tripod-cluster/tripod/features/applications"
	"github.com/tripod-cluster/tripod/store"
)

// keyPolicy says what a restore does with a stored key.
type keyPolicy int

const (
	// fromSnapshot returns the key to its state in the snapshot.
	fromSnapshot keyPolicy = iota
	// preferCurrent takes the value in the replaced state if there is one, and otherwise that in the snapshot.
	preferCurrent
	// onlyCurrent is like preferCurrent, but a key that was deleted stays deleted.
	onlyCurrent
)

// keyRule covers the keys that begin with prefix. subject names them for the operator if a restore keeps them.
type keyRule struct {
	prefix  string
	policy  keyPolicy
	subject string
}

const peerTokensPrefix = "/tripod/peer-tokens/"

// keyRules has a rule for each of controld's own keys. The comments say why the snapshot's value is safe.
var keyRules = []keyRule{
	{admincredential.Prefix, preferCurrent, "revocations of admin kubeconfigs"},
	{"/tripod/revoked-signing-keys/", preferCurrent, "revocations of signing keys"},
	{credentials.RevocationsPrefix, preferCurrent, "revocations of users and nodes"},
	{credentials.CertificatesPrefix, preferCurrent, "records of client certificates"},
	{"/registry/secrets/kube-system/bootstrap-token-", onlyCurrent, "join tokens"},
	{peerTokensPrefix, onlyCurrent, "join tokens"},
	{"/tripod/preshared-tokens/", preferCurrent, "join tokens"},
	{"/tripod/fencing/settings", preferCurrent, "fencing settings"},
	{"/tripod/fencing/lease-time", preferCurrent, "fencing settings"},
	{"/tripod/dns", preferCurrent, "DNS settings"},
	{"/tripod/site/", preferCurrent, "the site's settings"},
	{"/tripod/ceph/", preferCurrent, "the connection to Ceph"},
	{"/tripod/storage/switches/", preferCurrent, "unfinished moves of shared volumes"},
	{"/tripod/backup/passwords/", preferCurrent, "passwords of backup destinations"},
	{"/tripod/supply/", preferCurrent, "packages and images in the supply"},

	{seal.Key, fromSnapshot, ""},                      // Package enroll puts the current CAs and keys into it.
	{applicationPrefix, fromSnapshot, ""},             // keepFinishedHooks amends the records.
	{"/tripod/application-storage", fromSnapshot, ""}, // It says where the snapshot has those records.
	{applications.LostChangesKey, fromSnapshot, ""},   // NoteLostApplicationChanges writes it.
	{security.Key, fromSnapshot, ""},                  // Package enroll keeps the stricter settings.
	{"/tripod/kubernetes/", fromSnapshot, ""},         // The objects belong to that version, which the peers then emulate.
	{"/tripod/backup/state", fromSnapshot, ""},        // The leader reads the destination again.
	{"/tripod/backup/volumes/", fromSnapshot, ""},     // The leader reads the destination again.
	{"/tripod/backup/restores/", fromSnapshot, ""},    // They belong to the snapshot's PVCs.
	{"/tripod/peers/", fromSnapshot, ""},              // Each peer reports again.
	{"/tripod/site-reports/", fromSnapshot, ""},       // Each peer reports again.
	{"/tripod/upkeep/", fromSnapshot, ""},             // Each host reports again.
	{"/tripod/readdress", fromSnapshot, ""},           // The leader repeats later moves on the restored objects.
	{"/tripod/notify/silences", fromSnapshot, ""},     // Each ends at a fixed time.
	// These take effect only for the cluster ID that they name, which a restore changes.
	{"/tripod/backup/holds/", fromSnapshot, ""},
	{"/tripod/fencing/leases/", fromSnapshot, ""},
	{"/tripod/host-replacements/", fromSnapshot, ""},
	{"/tripod/notify/state", fromSnapshot, ""},
	{"/tripod/operations/", fromSnapshot, ""},
	{"/tripod/poweroff/", fromSnapshot, ""},
	{"/tripod/replaced", fromSnapshot, ""},
	{"/tripod/site-deferred/", fromSnapshot, ""},
	{"/tripod/storage/changes/", fromSnapshot, ""},
	{"/tripod/upgrade/", fromSnapshot, ""},
	{"/tripod/upgraded", fromSnapshot, ""},
	{"/tripod/upgrading", fromSnapshot, ""},
}

// CarryForward copies the state that only moves forward from replaced to restored. It describes what would otherwise
// have been rolled back. It continues after errors.
func CarryForward(ctx context.Context, restored, replaced *store.Store, snapshotRevision int64, keys Keyring) (kept []string, err error) {
	if c := (&storageCodec{transformers: keys.Active.transformers}); !c.sameCluster(ctx, restored, replaced) {
		snapshotRevision = 0 // The revisions are not comparable.
	}
	for _, rule := range keyRules {
		before := restored.Revision()
		err = errors.Join(err, rule.apply(ctx, restored, replaced, snapshotRevision, keys))
		if restored.Revision() != before && !slices.Contains(kept, rule.subject) {
			kept = append(kept, rule.subject)
		}
	}
	names, hooksErr := keepFinishedHooks(ctx, restored, replaced, keys)
	if len(names) > 0 {
		kept = append(kept, "which Jobs and Helm hooks have finished in the applications "+strings.Join(names, ", "))
	}
	return kept, errors.Join(err, hooksErr)
}

func (r keyRule) apply(ctx context.Context, restored, replaced *store.Store, snapshotRevision int64, keys Keyring) error {
	if r.policy == fromSnapshot {
		return nil
	}
	// Changed keys are deleted too, so that a token whose current value cannot be read does not keep its old one.
	deleteErr := forEachKey(restored, r.prefix, func(kv *mvccpb.KeyValue) error {
		if r.policy != onlyCurrent || keys.sameValue(ctx, kv, getKey(replaced, string(kv.Key))) {
			return nil
		}
		return deleteKey(restored, kv.Key)
	})
	// A cluster whose hardening is undone would store these unencrypted.
	needsKey := (r.prefix == peerTokensPrefix || r.prefix == siteconfig.Prefix) && len(keys.Cluster) == 0
	return errors.Join(deleteErr, forEachKey(replaced, r.prefix, func(kv *mvccpb.KeyValue) error {
		if needsKey && isEncrypted(kv) {
			return nil
		}
		// After the restore of an earlier snapshot, replaced has a higher revision but may have older values.
		if kv.ModRevision <= snapshotRevision || keys.sameValue(ctx, kv, getKey(restored, string(kv.Key))) {
			return nil
		}
		plain, err := keys.decrypt(ctx, kv)
		if err != nil {
			return err
		}
		return keys.put(ctx, restored, kv, plain)
	}))
}
