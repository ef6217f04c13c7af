package daemon

import (
	"encoding/base64"
	"fmt"
	"path/filepath"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/controlplane/apiserver"
	"github.com/tripod-cluster/tripod/controlplane/seal"
	"github.com/tripod-cluster/tripod/etcdapi/etcddb"
	"github.com/tripod-cluster/tripod/features/security/peer/snapshotkeys"
	"github.com/tripod-cluster/tripod/internal/pki"
	"github.com/tripod-cluster/tripod/store"
)

func TestVerifySnapshot_ClusterKeys(t *testing.T) {
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	generation, err := pki.FirstGeneration(time.Now())
	check(err)
	key := seal.NewSecretKey(time.Now())
	values := map[string][]byte{}
	values[seal.Key], err = seal.Seal(seal.Contents{Authorities: []pki.Generation{generation}, SecretKeys: seal.SecretKeys{key}})
	check(err)
	for name, k := range map[string]seal.SecretKey{"/registry/secrets/default/a": key, "/tripod/applications/a": key, "/registry/secrets/default/lost": seal.NewSecretKey(time.Now())} {
		values[name], err = k.Encrypt(name, []byte("plain"))
		check(err)
	}
	s := store.New(store.Options{})
	for name, value := range values {
		check(s.Apply(&pb.InternalRaftRequest{Put: &pb.PutRequest{Key: []byte(name), Value: value}}).Err)
	}
	snapshot, path := s.Snapshot(), filepath.Join(t.TempDir(), "s.db")
	defer snapshot.Close()
	check(etcddb.Write(path, snapshot, etcddb.Origin{Cluster: 1}))

	cfg := peer.Config{StateDir: t.TempDir()}
	if r, err := snapshotkeys.Verify(t.Context(), cfg, path, etcddb.Options{}, nil); err != nil || r.Encrypted != 3 || r.Unreadable != 3 {
		t.Errorf("host without CAs: got %+v, %v, want 3 unreadable objects", r, err)
	}
	check(generation.Bundle.Write(pki.Dir(filepath.Join(cfg.StateDir, "pki"))))
	if r, err := snapshotkeys.Verify(t.Context(), cfg, path, etcddb.Options{}, nil); err != nil || !r.Document.Encryption || r.Unreadable != 1 || r.Lost != 1 {
		t.Errorf("on a peer: got %+v, %v, want keys in the document and 1 lost object", r, err)
	}
}

func TestSecretKey_ReadableByUpstreamProvider(t *testing.T) {
	const storeKey = "/registry/secrets/default/a"
	key := seal.NewSecretKey(time.Now())
	stored, err := key.Encrypt(storeKey, []byte("plain"))
	if err != nil {
		t.Fatal(err)
	}
	decrypt, err := apiserver.Decrypter(t.Context(), fmt.Appendf(nil, `apiVersion: apiserver.config.k8s.io/v1
kind: EncryptionConfiguration
resources: [{resources: [secrets], providers: [{aesgcm: {keys: [{name: %s, secret: %q}]}}]}]`, key.Name, base64.StdEncoding.EncodeToString(key.Secret)))
	if err == nil {
		err = decrypt(t.Context(), storeKey, stored)
	}
	if err != nil {
		t.Errorf("got %v, want the aesgcm provider to decrypt the value", err)
	}
}
