package enroll

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/api/security"
	"github.com/tripod-cluster/tripod/controlplane/seal"
	"github.com/tripod-cluster/tripod/features/restore/restorestate"
	"github.com/tripod-cluster/tripod/features/security/peer/encryption"
	"github.com/tripod-cluster/tripod/internal/host/inputlimit"
	"github.com/tripod-cluster/tripod/internal/pki"
	"github.com/tripod-cluster/tripod/internal/records"
	"github.com/tripod-cluster/tripod/store"
)

// isSnapshotOfOwnCluster recognizes a hardened cluster's snapshot that shares no CA with this peer: the peer was a member
// at the time, or the cluster still has one of the snapshot's keys.
func isSnapshotOfOwnCluster(s *store.Store, snapshot seal.Contents, id peer.Identity, dir pki.Dir) bool {
	if report, err := (records.Store{Local: s}).Get(security.PeerReportsPrefix+id.ID, nil); err == nil && report.Revision != 0 {
		return true
	}
	own, _ := seal.OpenLocalCopy(dir) // without a copy, no key matches
	if slices.ContainsFunc(own.SecretKeys, func(k seal.SecretKey) bool { return snapshot.SecretKeys.Has(k.Name) }) {
		return true
	}
	// A site may use one recovery key for several clusters, so the virtual IP and the networks must match too.
	return own.Cluster == snapshot.Cluster && slices.ContainsFunc(own.Recovery, func(key string) bool { return slices.Contains(snapshot.Recovery, key) })
}

// restoreKeys are the encryption keys of a restore.
type restoreKeys struct {
	restorestate.Keyring
	// activeConfig is the text of Keyring.Active.
	activeConfig []byte
	// hardened is false if the snapshot uses none of the cluster's own keys. The restored cluster then gets none,
	// unless it keeps the current security profile.
	hardened bool
}

// loadKeys collects the keys on this host and in the snapshot s. They are valid until ctx ends. A peer that is running
// keeps its encryptionConfig even if it has none, because the other peers have the same setting.
func (o *RestoreOptions) loadKeys(ctx context.Context, s *store.Store, r restoreTarget, running bool) (*restoreKeys, error) {
	var snapshot seal.Contents
	if r.sealedDocument != nil {
		snapshot = *r.sealedDocument
	}
	counts, err := encryption.Count(s)
	if err != nil {
		return nil, err
	}
	keys := &restoreKeys{hardened: len(snapshot.SecretKeys)+len(counts.ByClusterKey) > 0}
	if keys.Cluster = snapshot.SecretKeys; keys.hardened && !r.isNewHost {
		own, _ := o.ownDocument(nil)
		keys.Cluster = unionOfKeys(own.SecretKeys, snapshot.SecretKeys)
		slices.SortStableFunc(keys.Cluster, func(a, b seal.SecretKey) int { return b.Created.Compare(a.Created) })
	}
	path := encryptionConfigPath(o.Config)
	invalid := func(err error) error {
		return fmt.Errorf("encryption configuration %s: %w: correct the file, or the setting encryptionConfig", path, err)
	}
	if o.Config.EncryptionConfig != "" || len(snapshot.Encryption) > 0 && (!running || o.Alone) {
		if keys.activeConfig, err = inputlimit.File.ReadYAMLFile(path); errors.Is(err, fs.ErrNotExist) && len(snapshot.Encryption) > 0 {
			keys.activeConfig, err = snapshot.Encryption, nil
		}
		if err != nil {
			return nil, invalid(err)
		}
	}
	if keys.Active, err = restorestate.LoadOperatorKeys(ctx, keys.activeConfig); err != nil {
		return nil, invalid(err)
	}
	keys.Snapshot, _ = restorestate.LoadOperatorKeys(ctx, snapshot.Encryption) // A value that needs it is reported as unreadable.
	return keys, nil
}

// keepSecretsReadable decrypts every encrypted value of the snapshot, and refuses the restore if one has no key. Only s,
// which is in memory, is changed.
func (o *RestoreOptions) keepSecretsReadable(ctx context.Context, s *store.Store, keys *restoreKeys, printf func(string, ...any)) error {
	rewritten, unreadable, err := keys.MakeReadable(ctx, s)
	switch {
	case err != nil:
		return fmt.Errorf("encrypt the snapshot's objects with the current keys: %.500s", err)
	case len(unreadable) == 0:
	case !o.DiscardUnreadableSecrets:
		return fmt.Errorf("this host has no key for %d of the snapshot's Secrets and other encrypted objects, such as %s: pass the recovery key from the time of the snapshot with --recovery-key FILE, add the key to encryptionConfig, or start its KMS plugin; if the key is lost, --discard-unreadable-secrets restores everything else", len(unreadable), unreadable[0])
	default:
		printf("These objects cannot be decrypted and are not restored:\n  %s\n", strings.Join(unreadable, "\n  "))
	}
	if rewritten > 0 {
		printf("encryptionConfig has changed since the snapshot, so %d objects are rewritten for the current setting.\n", rewritten)
	}
	return nil
}
