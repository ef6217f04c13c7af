package etcddb

import (
	"bytes"
	"errors"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/tripod-cluster/tripod/api/security"
	"github.com/tripod-cluster/tripod/store"
)

// Capture returns the state of s for a backup. The caller must close it.
//
// For some minutes after hardening, the store's history still has unencrypted versions of Secrets. Compacting the store
// early would fail clients' watches and paginated lists, so Capture leaves the history out of the backup instead.
func Capture(s *store.Store) *store.Snapshot {
	sn := s.Snapshot()
	if !isHardened(sn) || !hasUnencryptedSecrets(sn) {
		return sn
	}
	sn.Close()
	return s.CompactedSnapshot()
}

func isHardened(sn *store.Snapshot) bool {
	settings, err := sn.Range(&pb.RangeRequest{Key: []byte(security.Key)})
	return err == nil && len(settings.Kvs) > 0
}

func hasUnencryptedSecrets(sn *store.Snapshot) bool {
	errFound := errors.New("found an unencrypted value")
	err := sn.StreamVersions(func(kv *mvccpb.KeyValue, _ int64) error {
		if len(kv.Value) > 0 && security.RequiresEncryption(kv.Key) && !bytes.HasPrefix(kv.Value, []byte("k8s:enc:")) {
			return errFound
		}
		return nil
	})
	return errors.Is(err, errFound)
}
