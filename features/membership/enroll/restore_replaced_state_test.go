package enroll

import (
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/controlplane/seal"
	"github.com/tripod-cluster/tripod/etcdapi/etcddb"
	"github.com/tripod-cluster/tripod/features/applications"
	"github.com/tripod-cluster/tripod/internal/pki"
	"github.com/tripod-cluster/tripod/internal/records"
	"github.com/tripod-cluster/tripod/store"
)

func TestRestore_RevisionExceedsReplacedState(t *testing.T) {
	for name, c := range map[string]struct{ bump, replaced, want int64 }{
		"first restore":  {bump: 1000, replaced: 50, want: 1001},
		"second restore": {bump: 1000, replaced: 1050, want: 2050},
		"no bump":        {replaced: 1050, want: 1},
	} {
		s, replaced := store.New(store.Options{}), store.New(store.Options{})
		revision := Revision{Bump: c.bump, MarkCompacted: true}
		err := errors.Join(s.Rebase(c.bump, true), replaced.Rebase(c.replaced-1, true), revision.raiseAbove(s, replaced, t.Logf))
		if err != nil || s.Revision() != c.want || s.CompactRevision() != c.want {
			t.Errorf("%s: got revision %d, compacted at %d, %v; want %d", name, s.Revision(), s.CompactRevision(), err, c.want)
		}
	}
}

func TestRestore_UnhardenedSnapshotWithRetiredCAsKeepsRecoveryKey(t *testing.T) {
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	s, document, recoveryKey := newStoreWithSealedDocument(t)
	o := RestoreOptions{Config: peer.Default(), RecoveryKey: recoveryKey}
	o.Config.StateDir, o.Config.Name = t.TempDir(), "here"
	dir := pki.Dir(filepath.Join(o.Config.StateDir, "pki"))
	r, err := o.resolveTarget(s)
	check(err)
	check(r.installPeerIDAndCAs(o.Config))
	check(peer.WriteIdentity(o.Config.StateDir, r.id))

	// Harden the cluster, and then rotate and retire its CAs.
	next, err := pki.NextGeneration(document.Authorities, time.Now())
	check(err)
	document.Authorities, document.SecretKeys = []pki.Generation{next}, seal.SecretKeys{seal.NewSecretKey(time.Now())}
	_, err = dir.Adopt(document.Authorities, time.Now())
	check(err)
	sealed, err := seal.Seal(document)
	check(err)
	if _, err := o.resolveTarget(s); err == nil || !strings.Contains(err.Error(), "omit --recovery-key") {
		t.Errorf("without proof that the snapshot is of this cluster: got %v, want the advice to omit the key", err)
	}
	check(seal.SaveLocalCopy(dir, sealed))
	replaced := store.New(store.Options{})
	check(replaced.Apply(&pb.InternalRaftRequest{Put: &pb.PutRequest{Key: []byte(seal.Key), Value: sealed}}).Err)

	o.RollBackSecurity = true
	_, err = restoreInMemory(t, o, s, replaced)
	check(err)
	key, err := seal.ParseRecoveryKey(recoveryKey)
	check(err)
	got, err := openSealedDocument(s, key)
	check(err)
	if len(got.SecretKeys) > 0 || len(got.Authorities) != 1 || got.Authorities[0].ID() != next.ID() {
		t.Errorf("got %d secret keys and CA generation %d, want none and only generation %d", len(got.SecretKeys), got.Authorities[0].Number, next.Number)
	}
}

func TestRestore_NewHostNotesThatAnyApplicationMayHaveChanged(t *testing.T) {
	s, _, recoveryKey := newStoreWithSealedDocument(t)
	o := RestoreOptions{Config: peer.Default(), RecoveryKey: recoveryKey}
	o.Config.StateDir, o.Config.Name = t.TempDir(), "here"
	out, err := restoreInMemory(t, o, s, nil)
	must(t, err)
	var lost applications.LostChanges
	_, err = records.Store{Local: s}.Get(applications.LostChangesKey, &lost)
	if err != nil || lost.UnknownAt.IsZero() || !strings.Contains(out, "`controld applications end-hold`") {
		t.Errorf("got %+v, %v and the output %q, want every version held, and the command that ends that", lost, err, out)
	}
}

func TestAnnounce_NamesTheBackupSetInsteadOfItsTemporaryFile(t *testing.T) {
	o := RestoreOptions{Path: "/var/lib/controld/.restore-1/backup-set-20270105-130654", BackupSet: &sitebackup.Set{ID: "20270105-130654"}}
	var out strings.Builder
	o.announce(etcddb.Info{Keys: 1}, 1, restoreTarget{isNewHost: true}, false, func(format string, a ...any) { fmt.Fprintf(&out, format, a...) })
	if got := out.String(); !strings.HasPrefix(got, "backup set 20270105-130654 holds") {
		t.Errorf("got %q, want it to begin with the backup set", got)
	}
}
