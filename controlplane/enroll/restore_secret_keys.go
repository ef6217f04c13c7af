package enroll

import (
	"fmt"
	"path/filepath"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/tripod-cluster/tripod/controlplane/internal/encryption"
	"github.com/tripod-cluster/tripod/controlplane/peer"
	"github.com/tripod-cluster/tripod/controlplane/seal"
	"github.com/tripod-cluster/tripod/internal/records"
	"github.com/tripod-cluster/tripod/internal/security"
	"github.com/tripod-cluster/tripod/pki"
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

// keepSecretsReadable handles a snapshot whose sealed document this peer's CAs cannot decrypt, usually because its CAs
// have been retired. The restored leader would replace that document and lose the keys of the Secrets. So the keys are
// sealed for this peer's CAs: those of the snapshot if the recovery key was given, and otherwise this peer's own. Only
// s, which is in memory, is changed.
func (o *RestoreOptions) keepSecretsReadable(s *store.Store, r restoreTarget, printf func(string, ...any)) error {
	if r.sealedDocument != nil && !r.hasRetiredCAs {
		return nil
	}
	counts, err := encryption.Count(s)
	if err != nil || len(counts.ByClusterKey) == 0 {
		return err
	}
	document, err := o.documentForOwnCAs(r)
	if err != nil {
		return err
	}
	edits, err := deletionsOfUnreadable(s, document.SecretKeys)
	if err != nil {
		return err
	}
	if len(edits) > 0 {
		if !o.DiscardUnreadableSecrets {
			return fmt.Errorf("this host has no key for %d of the snapshot's Secrets and application records: pass the recovery key from the time of the snapshot with --recovery-key FILE; if that key is lost, --discard-unreadable-secrets restores everything else", len(edits))
		}
		printf("These Secrets and application records cannot be decrypted and are not restored:\n")
		for _, deletion := range edits {
			printf("  %s\n", deletion.DeleteRange.Key)
		}
	}
	sealed, err := seal.Seal(document)
	if err != nil {
		return err
	}
	for _, edit := range append(edits, &pb.InternalRaftRequest{Put: &pb.PutRequest{Key: []byte(seal.Key), Value: sealed}}) {
		if result := s.Apply(edit); result.Err != nil {
			return fmt.Errorf("update the encryption keys of the restored data: %w", result.Err)
		}
	}
	return s.Rebase(0, true) // the history may need keys that the document lacks
}

// documentForOwnCAs returns a document with this peer's CAs and the best available keys for the snapshot's Secrets.
func (o *RestoreOptions) documentForOwnCAs(r restoreTarget) (seal.Contents, error) {
	dir := pki.Dir(filepath.Join(o.Config.StateDir, "pki"))
	document, err := seal.OpenLocalCopy(dir) // without a copy, the caller finds that keys are missing
	if r.sealedDocument != nil {
		if err != nil {
			document = *r.sealedDocument
		}
		document.SecretKeys = r.sealedDocument.SecretKeys
	}
	document.Cluster = r.id.Cluster
	document.Authorities, err = dir.Generations()
	return document, err
}

// deletionsOfUnreadable returns a deletion for each value whose key is not among keys.
func deletionsOfUnreadable(s *store.Store, keys seal.SecretKeys) ([]*pb.InternalRaftRequest, error) {
	values, err := encryption.ProtectedValues(s, 0)
	var deletions []*pb.InternalRaftRequest
	for _, kv := range values {
		if name := seal.SecretKeyName(kv.Value); name != "" && !keys.Has(name) {
			deletions = append(deletions, &pb.InternalRaftRequest{DeleteRange: &pb.DeleteRangeRequest{Key: kv.Key}})
		}
	}
	return deletions, err
}
