package enroll

import (
	"path/filepath"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/api/security"
	"github.com/tripod-cluster/tripod/controlplane/seal"
	"github.com/tripod-cluster/tripod/features/security/peer/encryption"
	"github.com/tripod-cluster/tripod/internal/pki"
)

func TestRestore_SecretsOfSnapshotWithRetiredCAs(t *testing.T) {
	const storeKey = "/registry/secrets/default/a"
	for name, c := range map[string]struct {
		keyRotated, recoveryKey, discard bool
		newRecoveryKey, wasMember        bool
		wantError                        string
		wantSecrets                      int
	}{
		"same encryption key":       {wantSecrets: 1},
		"rotated":                   {keyRotated: true, wantError: "--recovery-key"},
		"rotated, recovery key":     {keyRotated: true, recoveryKey: true, wantSecrets: 1},
		"all keys replaced":         {keyRotated: true, recoveryKey: true, newRecoveryKey: true, wasMember: true, wantSecrets: 1},
		"another cluster":           {keyRotated: true, recoveryKey: true, newRecoveryKey: true, wantError: "different cluster"},
		"rotated, discard":          {keyRotated: true, discard: true},
		"readable Secrets are kept": {discard: true, wantSecrets: 1},
	} {
		t.Run(name, func(t *testing.T) {
			check := func(err error) {
				t.Helper()
				if err != nil {
					t.Fatal(err)
				}
			}
			s, document, recoveryKey := newStoreWithSealedDocument(t)
			document.SecretKeys = seal.SecretKeys{seal.NewSecretKey(time.Now())}
			sealed, err := seal.Seal(document)
			check(err)
			secret, err := document.SecretKeys[0].Encrypt(storeKey, []byte("plain"))
			check(err)
			for key, value := range map[string][]byte{seal.Key: sealed, storeKey: secret} {
				check(s.Apply(&pb.InternalRaftRequest{Put: &pb.PutRequest{Key: []byte(key), Value: value}}).Err)
			}

			// Make this host a peer of the snapshot's cluster, and then rotate and retire its CAs.
			o := RestoreOptions{Config: peer.Default(), RecoveryKey: recoveryKey, DiscardUnreadableSecrets: c.discard}
			o.Config.StateDir, o.Config.Name = t.TempDir(), "here"
			dir := pki.Dir(filepath.Join(o.Config.StateDir, "pki"))
			r, err := o.resolveTarget(s)
			check(err)
			check(r.installPeerIDAndCAs(o.Config))
			check(peer.WriteIdentity(o.Config.StateDir, r.id))
			next, err := pki.NextGeneration(document.Authorities, time.Now())
			check(err)
			document.Authorities = []pki.Generation{next}
			_, err = dir.Adopt(document.Authorities, time.Now())
			check(err)
			if c.keyRotated {
				document.SecretKeys = seal.SecretKeys{seal.NewSecretKey(time.Now())}
			}
			if c.newRecoveryKey {
				document.Recovery = nil
			}
			if c.wasMember {
				check(s.Apply(&pb.InternalRaftRequest{Put: &pb.PutRequest{Key: []byte(security.PeerReportsPrefix + r.id.ID), Value: []byte("{}")}}).Err)
			}
			sealed, err = seal.Seal(document)
			check(err)
			check(seal.SaveLocalCopy(dir, sealed))

			if !c.recoveryKey {
				o.RecoveryKey = ""
			}
			_, err = restoreInMemory(t, o, s, nil)
			if c.wantError != "" {
				if err == nil || !strings.Contains(err.Error(), c.wantError) {
					t.Fatalf("got %v, want an error with %q", err, c.wantError)
				}
				return
			}
			check(err)
			values, err := encryption.ProtectedValues(s, s.CompactRevision())
			if err != nil || len(values) != c.wantSecrets {
				t.Fatalf("got %d Secrets, %v, want %d", len(values), err, c.wantSecrets)
			}
			keyring := &encryption.Keyring{Store: s, PKI: dir}
			for _, kv := range values {
				if got, err := keyring.Decrypt(storeKey, kv.Value); err != nil || string(got) != "plain" {
					t.Errorf("got %q, %v, want the Secret's plain text", got, err)
				}
			}
		})
	}
}
