package enroll

import (
	"errors"
	"fmt"
	"path/filepath"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/tripod-cluster/tripod/controlplane/peer"
	"github.com/tripod-cluster/tripod/controlplane/seal"
	"github.com/tripod-cluster/tripod/pki"
	"github.com/tripod-cluster/tripod/store"
)

// raiseAbove raises the revision of s again if the replaced state has already reached it, as it has after an earlier
// restore. replaced is nil if that state is lost.
func (r Revision) raiseAbove(s, replaced *store.Store, printf func(string, ...any)) error {
	if r.Bump == 0 || replaced == nil || replaced.Revision() < s.Revision() {
		return nil
	}
	if err := s.Rebase(replaced.Revision()-s.Revision()+r.Bump, r.MarkCompacted); err != nil {
		return err
	}
	printf("The replaced cluster had reached revision %d, so the new one starts at revision %d instead.\n", replaced.Revision(), s.Revision())
	return nil
}

// keepRecoveryKey carries the current recovery key into s if this peer's CAs cannot decrypt the sealed document in s.
// The restored leader would otherwise replace that document with one that has no recovery key. It must run after
// keepSecretsReadable, which handles snapshots that need the cluster's encryption keys. replaced may be nil.
func (o *RestoreOptions) keepRecoveryKey(s, replaced *store.Store, cluster peer.Cluster, printf func(string, ...any)) error {
	dir := pki.Dir(filepath.Join(o.Config.StateDir, "pki"))
	own, err := seal.PeerIdentity(dir)
	if err != nil {
		return err
	}
	if _, err := openSealedDocument(s, own); !errors.Is(err, seal.ErrNoKey) {
		return nil
	}
	printf("This peer does not have the snapshot's CAs, so the cluster keeps its current CAs.\n")
	var document seal.Contents
	if replaced != nil {
		document, _ = openSealedDocument(replaced, own) // a failure is reported as a missing key below
	}
	if len(document.Recovery) == 0 {
		printf("warning: the restored cluster has no recovery key: run `controld recovery-key`\n")
		return nil
	}
	// No value in s needs the encryption keys, and they would prevent a rollback to an earlier release.
	document.Cluster, document.SecretKeys = cluster, nil
	if document.Authorities, err = dir.Generations(); err != nil {
		return err
	}
	sealed, err := seal.Seal(document)
	if err != nil {
		return err
	}
	if err := s.Apply(&pb.InternalRaftRequest{Put: &pb.PutRequest{Key: []byte(seal.Key), Value: sealed}}).Err; err != nil {
		return fmt.Errorf("add the recovery key to the restored data: %w", err)
	}
	printf("The current recovery key stays valid.\n")
	return nil
}
