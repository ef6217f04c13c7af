package access

import (
	"context"
	"io"
	"log/slog"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/controlplane/feature"
	"github.com/tripod-cluster/tripod/controlplane/seal"
	"github.com/tripod-cluster/tripod/features/backup/catalog"
	"github.com/tripod-cluster/tripod/features/backup/destination"
	"github.com/tripod-cluster/tripod/features/backup/onsite"
	"github.com/tripod-cluster/tripod/features/backup/restic/restictest"
	"github.com/tripod-cluster/tripod/internal/hostapi"
	"github.com/tripod-cluster/tripod/internal/pki"
	"github.com/tripod-cluster/tripod/internal/records"
	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
	"github.com/tripod-cluster/tripod/raftfsm"
	"github.com/tripod-cluster/tripod/store"
)

type fakeCluster struct {
	cluster
	id               uint64
	follower         bool
	peer             raftfsm.PeerID
	replaced, agreed []uint64
}

func (c *fakeCluster) Members() []raftfsm.Member { return []raftfsm.Member{{ID: c.peer}} }
func (c *fakeCluster) Replaced() []uint64        { return c.replaced }
func (c *fakeCluster) Agreed() []uint64          { return c.agreed }

func (c *fakeCluster) ClusterID() uint64               { return c.id }
func (c *fakeCluster) IsLeader() bool                  { return !c.follower }
func (c *fakeCluster) ReadIndex(context.Context) error { return nil }

// fullStore has no space other than that of the reserve.
type fullStore struct{ sitebackup.ObjectStore }

func (s fullStore) Put(ctx context.Context, name string, r io.Reader, size int64) error {
	if _, err := s.Stat(ctx, sitebackup.ReserveObject); err == nil {
		return sitebackup.ErrFull
	}
	return s.ObjectStore.Put(ctx, name, r, size)
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func wantError(t *testing.T, err error, want string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("got %v, want an error with %q", err, want)
	}
}

type testPeer struct {
	*Manager
	raft     *fakeCluster
	document seal.Contents
	key      sitebackup.Secret
}

func newTestPeer(t *testing.T, disk string, id uint64) *testPeer {
	s := store.New(store.Options{})
	p := &testPeer{raft: &fakeCluster{id: id}}
	p.Manager = newManager(&feature.Peer{
		Config:   peer.Config{StateDir: t.TempDir(), BackupDirectory: peer.BackupDirectory{Peer: "a", Path: disk}},
		Identity: peer.Identity{Name: "a"}, Log: slog.New(slog.DiscardHandler),
		Store: s, Records: records.Store{Local: s, Proposer: store.NewLocal(s)},
	}, p.raft)
	p.listHosts = func() ([]onsite.Host, error) { return nil, nil }
	generation, err := pki.FirstGeneration(time.Now().AddDate(0, -1, 0))
	must(t, err)
	p.setCAs(t, generation)
	p.replaceRecoveryKey(t)
	return p
}

func (p *testPeer) setCAs(t *testing.T, generations ...pki.Generation) {
	p.peer.PKI, p.document.Authorities = pki.Dir(t.TempDir()), generations
	_, err := p.peer.PKI.Adopt(generations, time.Now())
	must(t, err)
	p.storeDocument(t)
}

func (p *testPeer) replaceRecoveryKey(t *testing.T) {
	secret, _, err := seal.NewRecoveryKey()
	must(t, err)
	recipient, err := seal.ParseRecoveryRecipient(secret)
	must(t, err)
	p.key = sitebackup.Secret(secret)
	p.document.SetRecovery(recipient)
	p.storeDocument(t)
}

func (p *testPeer) storeDocument(t *testing.T) {
	sealed, err := seal.Seal(p.document)
	must(t, err)
	_, err = p.peer.Records.Propose(t.Context(), &pb.InternalRaftRequest{Put: &pb.PutRequest{Key: []byte(seal.Key), Value: sealed}})
	must(t, err)
}

func (p *testPeer) openError(t *testing.T, a sitebackup.Access) error {
	_, err := p.Open(t.Context(), a)
	return err
}

func (p *testPeer) state(t *testing.T) sitebackup.State {
	var state sitebackup.State
	_, err := p.peer.Records.Get(sitebackup.StateKey, &state)
	must(t, err)
	return state
}

// The steps share a destination, because restic takes seconds to create its keys.
func TestDestination_Lifecycle(t *testing.T) {
	disk, ctx, program := t.TempDir(), t.Context(), restictest.Program(t)
	p, other := newTestPeer(t, disk, 1), newTestPeer(t, disk, 7)
	resticAlone := func(key sitebackup.Secret) error {
		c := exec.CommandContext(ctx, program, "-r", filepath.Join(disk, "tripod-backup/repositories/site-1"), "--no-cache", "--no-lock", "cat", "config")
		c.Stdin = strings.NewReader(string(key) + "\n")
		return c.Run()
	}
	// The leader reaches the disk through another peer.
	server := httptest.NewServer(hostapi.NewMux(hostapi.PeerAPI, other.Feature().Routes))
	defer server.Close()
	p.current().store = leaderStore{cluster: p.raft, ObjectStore: destination.Remote("disk", disk, func() (hostapi.Target, error) {
		return hostapi.Endpoint{Client: server.Client(), URL: server.URL}, nil
	})}
	wantError(t, p.initialize(ctx, sitebackup.InitRequest{RecoveryKey: other.key}), "not the cluster's current recovery key")
	wantError(t, p.openError(t, sitebackup.ReadWrite), "not initialized")
	p.program = filepath.Join(disk, "missing")
	wantError(t, p.initialize(ctx, sitebackup.InitRequest{RecoveryKey: p.key}), "add the recovery key")
	wantError(t, p.openError(t, sitebackup.ReadWrite), "did not finish")
	p.program = program
	must(t, p.initialize(ctx, sitebackup.InitRequest{RecoveryKey: sitebackup.Secret("# from paper\r\n" + strings.ToLower(string(p.key)))}))
	must(t, resticAlone(p.key))
	session, err := p.Open(ctx, sitebackup.ReadWrite)
	must(t, err)
	must(t, session.WriteSet(ctx, sitebackup.Set{ID: "1", Cluster: clusterID(p.raft)}))
	wantSet := func(t *testing.T, p *testPeer, a sitebackup.Access) {
		t.Helper()
		s, err := p.Open(ctx, a)
		must(t, err)
		if set, err := s.Find(ctx, "1"); err != nil || set.State != sitebackup.Complete {
			t.Errorf("got %+v and %v, want the complete set", set, err)
		}
	}

	t.Run("a former leader only reads", func(t *testing.T) {
		p.raft.follower = true
		defer func() { p.raft.follower = false }()
		wantError(t, session.DeleteSet(ctx, "1"), "no longer the leader")
		wantError(t, session.WriteSet(ctx, sitebackup.Set{ID: "2"}), "no longer the leader")
		wantSet(t, p, sitebackup.ReadOnly)
	})
	t.Run("a lost marker is rebuilt only with its password", func(t *testing.T) {
		must(t, os.Remove(filepath.Join(disk, sitebackup.RootDir, sitebackup.MarkerObject)))
		wantError(t, other.initialize(ctx, sitebackup.InitRequest{RecoveryKey: other.key, TakeOver: true}), "has repositories")
		must(t, p.initialize(ctx, sitebackup.InitRequest{RecoveryKey: p.key}))
		wantSet(t, p, sitebackup.ReadWrite)
	})
	t.Run("a recovered cluster continues until the original returns", func(t *testing.T) {
		original := *p.raft
		*p.raft = fakeCluster{id: 100, replaced: []uint64{original.id}}
		recovered := *p.raft
		s, err := p.Open(ctx, sitebackup.ReadWrite)
		must(t, err)
		set, err := s.Find(ctx, "1")
		must(t, err)
		wantError(t, set.CheckDeletable(), "--take-over")
		if got := p.state(t).Owner; got != clusterID(p.raft) {
			t.Errorf("got the owner %s in the status, want %s", got, clusterID(p.raft))
		}
		*p.raft = original
		wantSet(t, p, sitebackup.ReadWrite)
		*p.raft = recovered
		wantError(t, p.openError(t, sitebackup.ReadWrite), "--take-over")
		*p.raft = original
	})
	t.Run("a cluster on new hosts must take over", func(t *testing.T) {
		*p.raft = fakeCluster{id: p.raft.id + 1, peer: 9, replaced: []uint64{p.raft.id}}
		wantError(t, session.DeleteSet(ctx, "1"), "--take-over")
		wantError(t, p.initialize(ctx, sitebackup.InitRequest{RecoveryKey: p.key}), "--take-over")
		wantError(t, p.openError(t, sitebackup.ReadWrite), "--take-over")
		wantSet(t, p, sitebackup.ReadOnly)
		before := p.state(t).Owner
		must(t, p.initialize(ctx, sitebackup.InitRequest{RecoveryKey: p.key, TakeOver: true}))
		if after := p.state(t).Owner; before == "" || before == after || after != clusterID(p.raft) {
			t.Errorf("got the owners %q and then %q, want the previous ID and then %s", before, after, clusterID(p.raft))
		}
		wantSet(t, p, sitebackup.ReadWrite)
	})
	t.Run("a full destination can be taken over", func(t *testing.T) {
		must(t, EnsureReserve(ctx, p.current().store))
		p.current().store = fullStore{p.current().store}
		p.raft.id++
		must(t, p.initialize(ctx, sitebackup.InitRequest{RecoveryKey: p.key, TakeOver: true}))
		wantSet(t, p, sitebackup.ReadWrite)
	})
	t.Run("a full destination is inherited", func(t *testing.T) {
		must(t, EnsureReserve(ctx, p.current().store))
		*p.raft = fakeCluster{id: p.raft.id + 1, replaced: []uint64{p.raft.id}, agreed: []uint64{p.raft.id}}
		wantSet(t, p, sitebackup.ReadWrite)
	})
	t.Run("another cluster reads with both keys", func(t *testing.T) {
		wantError(t, other.initialize(ctx, sitebackup.InitRequest{RecoveryKey: other.key, TakeOver: true}), "does not open")
		wantError(t, other.openError(t, sitebackup.ReadOnly), "does not have the password")
		wantError(t, other.initialize(ctx, sitebackup.InitRequest{RecoveryKey: other.key + "\n" + p.key}), "only list and restore")
		wantSet(t, other, sitebackup.ReadOnly)
	})
	t.Run("the CA is replaced while the disk is detached", func(t *testing.T) {
		next, err := pki.NextGeneration(p.document.Authorities, time.Now())
		must(t, err)
		p.setCAs(t, next, p.document.Authorities[0])
		must(t, p.resealRecords(ctx))
		p.setCAs(t, next)
		wantSet(t, p, sitebackup.ReadWrite)

		t.Run("and then the recovery key", func(t *testing.T) {
			old, stopped := p.key, make(chan struct{})
			p.replaceRecoveryKey(t)
			go func() { p.followKeys(t.Context()); close(stopped) }()
			t.Cleanup(func() { <-stopped })
			poll.Until(t, time.Minute, "the key is reported as outdated", func() bool { return p.state(t).RecoveryKeyOutdated })
			identity, err := seal.ParseRecoveryKey(string(p.key))
			must(t, err)
			_, _, err = catalog.Open(ctx, p.current().store, identity)
			must(t, err)
			must(t, p.initialize(ctx, sitebackup.InitRequest{RecoveryKey: p.key}))
			must(t, resticAlone(p.key))
			if err := resticAlone(old); err == nil || p.state(t).RecoveryKeyOutdated {
				t.Errorf("got %v for the old key and outdated=%t, want an error and false", err, p.state(t).RecoveryKeyOutdated)
			}
		})
	})
}

func TestOpen_RefusedInDrill(t *testing.T) {
	for _, config := range []peer.Config{{}, {BackupDirectory: peer.BackupDirectory{Peer: "a", Path: t.TempDir()}}} {
		_, err := New(&feature.Peer{Config: config, Identity: peer.Identity{Alone: true}}).Open(t.Context(), sitebackup.ReadOnly)
		wantError(t, err, "--alone")
	}
}

func TestAddPasswords_GivesOnlyWhatTheJobNeeds(t *testing.T) {
	s := New(&feature.Peer{}).newSession(&connection{}, catalog.NewPassword(), sitebackup.ReadWrite)
	backup := sitebackup.Job{Backup: &sitebackup.BackupJob{Volumes: []sitebackup.BackupVolume{{Repository: "pvc-a-1"}}}}
	restore := sitebackup.Job{Restore: &sitebackup.RestoreJob{Data: sitebackup.Data{Repository: "pvc-a-1"}}}
	for want, job := range map[sitebackup.Access]*sitebackup.Job{sitebackup.AppendOnly: &backup, sitebackup.ReadOnly: &restore} {
		if repositories, got, err := s.addPasswords(job); err != nil || got != want || !slices.Equal(repositories, []string{"pvc-a-1"}) {
			t.Errorf("got access %d to %v and %v, want access %d to the volume", got, repositories, err, want)
		}
	}
	if want := s.PasswordOf("pvc-a-1"); backup.Backup.Volumes[0].Password != want || restore.Restore.Password != want {
		t.Error("got another password, want the volume's")
	}
	restore.Restore.Data.Repository = "site-1"
	_, _, err := s.addPasswords(&restore)
	wantError(t, err, "site repository")
}
