package snapshot

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus/testutil"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/tripod-cluster/tripod/api/snapshotapi"
	"github.com/tripod-cluster/tripod/controlplane/seal"
	"github.com/tripod-cluster/tripod/etcdapi/etcddb"
	"github.com/tripod-cluster/tripod/store"
)

const sealedDocumentKey = "/tripod/cluster"

// sampleKubernetesStore returns a store with a few objects, some of them deleted or updated.
func sampleKubernetesStore(t *testing.T) *store.Store {
	t.Helper()
	s := store.New(store.Options{})
	apply := func(r *pb.InternalRaftRequest) {
		if res := s.Apply(r); res.Err != nil {
			t.Fatal(res.Err)
		}
	}
	put := func(key, value string) {
		apply(&pb.InternalRaftRequest{Put: &pb.PutRequest{Key: []byte(key), Value: []byte(value)}})
	}
	drop := func(key string) {
		apply(&pb.InternalRaftRequest{DeleteRange: &pb.DeleteRangeRequest{Key: []byte(key)}})
	}
	put("/registry/secrets/default/lost", encryptedPrefix+"aescbc:v1:gone:x")
	put("/registry/secrets/default/old", encryptedPrefix+"aescbc:v1:old:x")
	put("/registry/secrets/default/again", encryptedPrefix+"aescbc:v1:gone:x")
	put("/registry/secrets/default/again", encryptedPrefix+"aescbc:v1:new:x")
	put("/registry/secrets/default/plain", "x")
	put(sealedDocumentKey, "an older one")
	put("/registry/pods/default/a", "x")
	put("/registry/pods/default/b", "x")
	apply(&pb.InternalRaftRequest{Compaction: &pb.CompactionRequest{Revision: s.Revision()}})
	drop("/registry/pods/default/a")
	put("/registry/pods/default/a", "x")
	drop("/registry/pods/default/b")
	put("/registry/minions/n", "x")
	put("/registry/services/specs/default/s", "x")
	put("/registry/example.org/widgets/default/w", "x")
	put("mine", encryptedPrefix)
	put(sealedDocumentKey, "sealed")
	return s
}

func decryptWithKey(key string) Decrypt {
	return func(_ context.Context, _ string, value []byte) error {
		if strings.Contains(string(value), ":"+key+":") {
			return nil
		}
		return errors.New("no such key")
	}
}

// The report is the same for any limit on the keys per pass.
func TestVerify_Report(t *testing.T) {
	s := sampleKubernetesStore(t)
	f, err := directory{path: t.TempDir(), stateDir: stateDirOf(t), owners: &Owners{}}.save(snapshotapi.Auto, s, etcddb.Origin{Cluster: 0xa1, Taken: at(1)})
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	path := filepath.Join(dir, f.Name)
	sn := s.Snapshot()
	defer sn.Close()
	if err := etcddb.Write(path, sn, etcddb.Origin{Cluster: 0xa1, Taken: at(1)}); err != nil {
		t.Fatal(err)
	}
	checks := Checks{Document: sealedDocumentKey, Decrypt: decryptWithKey("new"), Open: func(b []byte) (Document, Decrypt) {
		if string(b) != "sealed" {
			t.Errorf("got document %q, want sealed", b)
		}
		return Document{Opened: true, Encryption: true}, decryptWithKey("old")
	}}
	_, want, err := etcddb.Read(path, etcddb.Options{})
	if err != nil {
		t.Fatal(err)
	}
	for _, keysPerPass := range []int{1 << 20, 3, 1} {
		r, err := verify(t.Context(), path, etcddb.Options{}, checks, keysPerPass)
		if err != nil {
			t.Fatal(err)
		}
		kinds := map[string]int64{"secrets": 4, "pods": 1, "nodes": 1, "services": 1, "widgets.example.org": 1, "not of Kubernetes": 2}
		if !maps.Equal(r.Kinds, kinds) || r.Encrypted != 3 || r.Unreadable != 2 || r.Lost != 1 || !strings.Contains(r.Because, "no such key") {
			t.Errorf("%d keys per pass: got %+v, want kinds %v, 3 encrypted, 2 unreadable, 1 lost", keysPerPass, r, kinds)
		}
		if r.Keys != want.Keys || r.Revision != want.Revision || r.SHA256 != want.SHA256 || !r.Verified || r.Origin.Cluster != 0xa1 || !r.Document.Found {
			t.Errorf("%d keys per pass: got %+v, want %+v", keysPerPass, r, want)
		}
	}
	if r, err := Verify(t.Context(), path, etcddb.Options{}, Checks{}); err != nil || r.Unreadable != 3 || r.Document.Found {
		t.Errorf("without keys: got %+v, %v; want 3 unreadable objects and no document", r, err)
	}
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	b[len(b)/2] ^= 1
	if err := os.WriteFile(path, b, 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := Verify(t.Context(), path, etcddb.Options{}, checks); !errors.Is(err, store.ErrDamagedSnapshot) {
		t.Errorf("damaged snapshot: got %v, want ErrDamagedSnapshot", err)
	}
}

// The schedule verifies the newest snapshot at every location weekly and reports the result.
func TestSchedule_WeeklyVerification(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir, state := t.TempDir(), sampleKubernetesStore(t)
		authorities, err := pkiDir(stateDirOf(t)).Generations()
		noError(t, err)
		sealed, err := seal.Seal(seal.Contents{Authorities: authorities})
		noError(t, err)
		noError(t, state.Apply(&pb.InternalRaftRequest{Put: &pb.PutRequest{Key: []byte(seal.Key), Value: sealed}}).Err)
		remote := &keeping{place: place{have: map[string]bool{}}, dir: t.TempDir()}
		s, err := New(Config{Log: slog.New(slog.DiscardHandler), Dir: dir, StateDir: stateDirOf(t), Peer: "p", Settings: fixed(6*time.Hour, 2, remote), Store: state,
			Origin: func() etcddb.Origin { return etcddb.Origin{Cluster: 0xa1} }, Ready: func() bool { return true }, Uploads: func() bool { return true },
			Verify: func(ctx context.Context, path string, o etcddb.Options) (Report, error) {
				return Verify(ctx, path, o, Checks{Document: sealedDocumentKey, Decrypt: func(context.Context, string, []byte) error { return nil }})
			}})
		if err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan error)
		go func() { done <- s.Run(ctx) }()
		after := func(d time.Duration) []snapshotapi.PlaceStatus { time.Sleep(d); synctest.Wait(); return s.Status() }
		for _, p := range after(11 * time.Minute) {
			if p.Problem() != nil || p.Check == nil || p.Check.Keys != 10 || testutil.ToFloat64(s.metrics.good.WithLabelValues(p.Place)) != 1 {
				t.Errorf("%s: got %+v, %v; want a successful check of 10 keys", p.Place, p.Check, p.Problem())
			}
		}
		remote.damage.Store(true)
		if p := after(6 * 24 * time.Hour)[1]; p.Problem() != nil {
			t.Errorf("got %v before the next check was due, want no problem", p.Problem())
		}
		st := after(2 * 24 * time.Hour)
		if st[0].Problem() != nil || st[1].Problem() == nil || !strings.Contains(st[1].Problem().Error(), "read back") || testutil.ToFloat64(s.metrics.good.WithLabelValues("s3")) != 0 {
			t.Errorf("got problems %v and %v, want one only for the damaged remote copy", st[0].Problem(), st[1].Problem())
		}
		remote.damage.Store(false)
		if p := after(2 * time.Hour)[1]; p.Problem() != nil {
			t.Errorf("got %v after a good snapshot, want no problem", p.Problem())
		}
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
		for _, n := range inDirectory(t, dir) {
			if strings.HasPrefix(n, tmpPrefix) {
				t.Errorf("left behind: %s", n)
			}
		}
	})
}

// A snapshot downloaded from S3 or SFTP matches the one that was uploaded.
func TestDownload_MatchesUpload(t *testing.T) {
	for _, d := range []Destination{NewS3(s3At(t)), NewSSH(sshAt(t))} {
		s, f := scheduleWithSnapshot(t, d, 5000)
		if err := s.upload(t.Context(), s.placeOf(d), f); err != nil {
			t.Fatal(err)
		}
		path, done, err := s.download(t.Context(), d, encryptedName(f.Name))
		if err != nil {
			t.Fatal(err)
		}
		if r, err := Verify(t.Context(), path, etcddb.Options{Unwrap: Keys{StateDir: s.cfg.StateDir}.Unwrap}, Checks{}); err != nil || r.Keys != 5000 || !r.Verified {
			t.Errorf("%s: got %+v, %v; want 5000 verified keys", d.Name(), r, err)
		}
		done()
		if _, _, err := s.download(t.Context(), d, FileName(snapshotapi.Auto, at(1), 1, one)); err == nil {
			t.Errorf("%s: downloading a missing snapshot succeeded, want an error", d.Name())
		}
		if left := inDirectory(t, s.cfg.Dir); !sameNames(left, []string{f.Name}) {
			t.Errorf("%s: left behind: %v", d.Name(), left)
		}
	}
}

func TestVerify_SnapshotWithoutKeys(t *testing.T) {
	sn := store.New(store.Options{}).Snapshot()
	defer sn.Close()
	path := filepath.Join(t.TempDir(), "empty.db")
	if err := etcddb.Write(path, sn, etcddb.Origin{}); err != nil {
		t.Fatal(err)
	}
	if _, err := Verify(t.Context(), path, etcddb.Options{}, Checks{}); !errors.Is(err, etcddb.ErrEmpty) {
		t.Errorf("got %v, want %v", err, etcddb.ErrEmpty)
	}
}
