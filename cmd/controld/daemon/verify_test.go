package daemon

import (
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/controlplane/seal"
	"github.com/tripod-cluster/tripod/etcdapi/etcddb"
	"github.com/tripod-cluster/tripod/features/security/peer/snapshotkeys"
	"github.com/tripod-cluster/tripod/internal/pki"
	"github.com/tripod-cluster/tripod/store"
)

// This host's CAs and the recovery key both decrypt the sealed document. Any other key is reported as wrong.
func TestVerifySnapshot_SealedDocument(t *testing.T) {
	g, err := pki.FirstGeneration(time.Now())
	if err != nil {
		t.Fatal(err)
	}
	secret, public, err := seal.NewRecoveryKey()
	if err != nil {
		t.Fatal(err)
	}
	sealed, err := seal.Seal(seal.Contents{Authorities: []pki.Generation{g}, Recovery: []string{public}})
	if err != nil {
		t.Fatal(err)
	}
	s := store.New(store.Options{})
	for key, value := range map[string][]byte{seal.Key: sealed, "/registry/secrets/default/s": []byte("k8s:enc:aescbc:v1:key1:x")} {
		if res := s.Apply(&pb.InternalRaftRequest{Put: &pb.PutRequest{Key: []byte(key), Value: value}}); res.Err != nil {
			t.Fatal(res.Err)
		}
	}
	sn := s.Snapshot()
	defer sn.Close()
	path := filepath.Join(t.TempDir(), "s.db")
	if err := etcddb.Write(path, sn, etcddb.Origin{Cluster: 1}); err != nil {
		t.Fatal(err)
	}
	cfg := peer.Config{StateDir: t.TempDir()}
	if r, err := snapshotkeys.Verify(t.Context(), cfg, path, etcddb.Options{}, nil); err != nil || !r.Document.Found || r.Document.Opened || !strings.Contains(r.Document.Error, "--recovery-key") {
		t.Errorf("host without CAs: got %+v, %v, want a hint at --recovery-key", r, err)
	}
	if err := g.Bundle.Write(pki.Dir(filepath.Join(cfg.StateDir, "pki"))); err != nil {
		t.Fatal(err)
	}
	if r, err := snapshotkeys.Verify(t.Context(), cfg, path, etcddb.Options{}, nil); err != nil || !r.Document.Opened || !slices.Equal(r.Document.Recovery, []string{public}) || r.Unreadable != 1 || r.Kinds["secrets"] != 1 {
		t.Errorf("on a peer: got %+v, %v, want a decrypted document and one unreadable Secret", r, err)
	}
	key, err := seal.ParseRecoveryKey(secret)
	if err != nil {
		t.Fatal(err)
	}
	if r, err := snapshotkeys.Verify(t.Context(), peer.Config{StateDir: t.TempDir()}, path, etcddb.Options{}, key); err != nil || !r.Document.Opened || r.Document.Authorities != 1 {
		t.Errorf("with the recovery key: got %+v, %v, want a decrypted document", r, err)
	}
	other, _, err := seal.NewRecoveryKey()
	if err != nil {
		t.Fatal(err)
	}
	if key, err = seal.ParseRecoveryKey(other); err != nil {
		t.Fatal(err)
	}
	if r, err := snapshotkeys.Verify(t.Context(), cfg, path, etcddb.Options{}, key); err != nil || r.Document.Opened || !strings.Contains(r.Document.Error, "recovery key") {
		t.Errorf("with another recovery key: got %+v, %v, want an error about the key", r, err)
	}
}
