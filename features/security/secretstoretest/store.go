// Package secretstoretest provides an in-memory secretstore.Store with a real keyring, for tests.
package secretstoretest

import (
	"bytes"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/tripod-cluster/tripod/api/security"
	"github.com/tripod-cluster/tripod/controlplane/seal"
	"github.com/tripod-cluster/tripod/controlplane/secretstore"
	"github.com/tripod-cluster/tripod/features/security/peer/encryption"
	"github.com/tripod-cluster/tripod/internal/pki"
	"github.com/tripod-cluster/tripod/internal/records"
	"github.com/tripod-cluster/tripod/store"
)

// New returns the store of a cluster that has an encryption key but is not hardened.
func New(t testing.TB) *secretstore.Store {
	t.Helper()
	dir, local := pki.Dir(t.TempDir()), store.New(store.Options{})
	bundle, err := pki.NewBundle(time.Now())
	must(t, err)
	must(t, bundle.Write(dir))
	generations, err := dir.Generations()
	must(t, err)
	sealed, err := seal.Seal(seal.Contents{Authorities: generations, SecretKeys: seal.SecretKeys{seal.NewSecretKey(time.Now())}})
	must(t, err)
	proposer := store.NewLocal(local)
	_, err = proposer.Propose(t.Context(), &pb.InternalRaftRequest{Put: &pb.PutRequest{Key: []byte(seal.Key), Value: sealed}})
	must(t, err)
	return &secretstore.Store{
		Records: records.Store{Local: local, Proposer: proposer},
		Keyring: &encryption.Keyring{Store: local, Proposer: proposer, PKI: dir, Required: func() bool { return true }},
		Active:  func() security.Settings { return security.Settings{} },
	}
}

// Harden stores the settings of the standard profile, as `controld harden` does before the peers restart.
func Harden(t testing.TB, s *secretstore.Store) {
	t.Helper()
	must(t, s.Records.Write(t.Context(), map[string]any{security.Key: security.Settings{Profile: security.Standard}}))
}

// KeysContaining returns the keys whose stored values contain text.
func KeysContaining(t testing.TB, s *secretstore.Store, text string) (keys []string) {
	t.Helper()
	all, err := s.Records.Local.Range(&pb.RangeRequest{Key: []byte("/"), RangeEnd: []byte("0")})
	must(t, err)
	for _, kv := range all.Kvs {
		if bytes.Contains(kv.Value, []byte(text)) {
			keys = append(keys, string(kv.Key))
		}
	}
	return keys
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
