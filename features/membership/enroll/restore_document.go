package enroll

import (
	"path/filepath"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/tripod-cluster/tripod/controlplane/seal"
	"github.com/tripod-cluster/tripod/internal/pki"
	"github.com/tripod-cluster/tripod/store"
)

func (o *RestoreOptions) pkiDir() pki.Dir { return pki.Dir(filepath.Join(o.Config.StateDir, "pki")) }

// ownDocument returns this peer's sealed document, which is empty if it has none. Without the replaced state it is the
// local copy. That may have come from a backup, so it is not known to be newer than the snapshot.
func (o *RestoreOptions) ownDocument(replaced *store.Store) (document seal.Contents, isCurrent bool) {
	if identity, err := seal.PeerIdentity(o.pkiDir()); err == nil && replaced != nil {
		if document, err := openSealedDocument(replaced, identity); err == nil {
			return document, true
		}
	}
	document, _ = seal.OpenLocalCopy(o.pkiDir()) // Only a hardened peer has a copy.
	return document, false
}

// keepCurrentKeys gives the sealed document in s this peer's CAs, recovery key and encryption keys, and updates keys to
// match. replaced may be nil.
func (o *RestoreOptions) keepCurrentKeys(s, replaced *store.Store, r restoreTarget, keys *restoreKeys, printf func(string, ...any)) error {
	generations, err := o.pkiDir().Generations()
	if err != nil {
		return err
	}
	var snapshot seal.Contents
	if r.sealedDocument != nil {
		snapshot = *r.sealedDocument
	} else if err := keepUnreadableDocument(s); err != nil {
		return err
	}
	own, isCurrent := o.ownDocument(replaced)
	if isCurrent && r.sealedDocument != nil { // The replaced state may come from the restore of an earlier snapshot.
		isCurrent = documentRevision(replaced) >= documentRevision(s)
	}
	if keys.Replaced = own.SecretKeys; isCurrent && keys.hardened {
		keys.Cluster = unionOfKeys(own.SecretKeys, keys.Cluster)
	}
	document := seal.Contents{Cluster: r.id.Cluster.WithGrownNetworks(snapshot.Cluster), Encryption: keys.activeConfig, SecretKeys: keys.Cluster,
		Authorities: restoredCAs(snapshot.Authorities, generations, isCurrent),
		Recovery:    validRecoveryKeys(snapshot.Recovery, own.Recovery, isCurrent || r.hasRetiredCAs, printf)}
	document.RecoveryAuthentication = map[string][]byte{}
	for _, public := range document.Recovery {
		for _, source := range []seal.Contents{snapshot, own} {
			if key := source.RecoveryAuthentication[public]; len(key) > 0 {
				document.RecoveryAuthentication[public] = key
			}
		}
	}
	if !slices.EqualFunc(document.Authorities, snapshot.Authorities, func(a, b pki.Generation) bool { return a.ID() == b.ID() }) {
		printf("The cluster keeps its current CAs.\n")
	}
	if len(snapshot.SecretKeys) > 0 && snapshot.SecretKeys[0].Name != keys.Cluster[0].Name {
		printf("The cluster keeps its current encryption key, and rewrites the snapshot's Secrets with it.\n")
	}
	sealed, err := seal.Seal(document)
	if err != nil {
		return err
	}
	return putKey(s, seal.Key, sealed)
}

// documentRevision returns the revision of the last write of the sealed document, or 0 if s has none.
func documentRevision(s *store.Store) int64 {
	found, err := s.Range(&pb.RangeRequest{Key: []byte(seal.Key)})
	if err != nil || len(found.Kvs) == 0 {
		return 0
	}
	return found.Kvs[0].ModRevision
}

// keepUnreadableDocument copies the document in s to where the leader keeps one that it cannot decrypt.
func keepUnreadableDocument(s *store.Store) error {
	found, err := s.Range(&pb.RangeRequest{Key: []byte(seal.Key)})
	if err != nil || len(found.Kvs) == 0 {
		return err
	}
	return putKey(s, seal.Key+".replaced", slices.Clone(found.Kvs[0].Value))
}

// restoredCAs returns the CA generations of the restored cluster, which exclude those that this peer has retired.
func restoredCAs(snapshot, own []pki.Generation, ownIsCurrent bool) []pki.Generation {
	if !ownIsCurrent && len(snapshot) > 0 && own[len(own)-1].Number <= snapshot[len(snapshot)-1].Number {
		return snapshot // The leader adds newer generations.
	}
	return pki.MergeGenerations(own, slices.DeleteFunc(slices.Clone(snapshot), func(g pki.Generation) bool { return g.Number < own[0].Number }))
}

// validRecoveryKeys returns the public recovery keys of the restored cluster.
func validRecoveryKeys(snapshot, own []string, ownIsCurrent bool, printf func(string, ...any)) []string {
	switch {
	case len(own)+len(snapshot) == 0:
		printf("warning: the restored cluster has no recovery key: run `controld recovery-key` afterwards\n")
	case len(own) == 0:
		printf("warning: the recovery key from the time of the snapshot becomes valid: if you have replaced it, run `controld recovery-key` afterwards\n")
		return snapshot
	case slices.Equal(own, snapshot):
	case ownIsCurrent || len(snapshot) == 0:
		printf("The cluster keeps its current recovery key.\n")
	default:
		printf("warning: this host and the snapshot have different recovery keys, and both stay valid: run `controld recovery-key` afterwards\n")
		return slices.Compact(slices.Sorted(slices.Values(slices.Concat(own, snapshot))))
	}
	return own
}

func unionOfKeys(first, second seal.SecretKeys) seal.SecretKeys {
	return slices.Concat(first, slices.DeleteFunc(slices.Clone(second), func(k seal.SecretKey) bool { return first.Has(k.Name) }))
}

func putKey(s *store.Store, key string, value []byte) error {
	return s.Apply(&pb.InternalRaftRequest{Put: &pb.PutRequest{Key: []byte(key), Value: value}}).Err
}
