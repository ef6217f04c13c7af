package snapshot

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/tripod-cluster/tripod/api/security"
	"github.com/tripod-cluster/tripod/api/snapshotapi"
	"github.com/tripod-cluster/tripod/etcdapi/etcddb"
	"github.com/tripod-cluster/tripod/store"
)

func TestSave_OmitsUnencryptedHistoryAfterHardening(t *testing.T) {
	for name, c := range map[string]struct {
		hardened    bool
		oldValue    string
		wantHistory bool
	}{
		"not hardened":      {oldValue: "CANARY", wantHistory: true},
		"just hardened":     {hardened: true, oldValue: "CANARY"},
		"encrypted history": {hardened: true, oldValue: "k8s:enc:old", wantHistory: true},
	} {
		t.Run(name, func(t *testing.T) {
			check := func(err error) {
				t.Helper()
				if err != nil {
					t.Fatal(err)
				}
			}
			s := store.New(store.Options{})
			put := func(key, value string) {
				check(s.Apply(&pb.InternalRaftRequest{Put: &pb.PutRequest{Key: []byte(key), Value: []byte(value)}}).Err)
			}
			const rewritten, deleted = "/registry/secrets/default/a", "/registry/secrets/default/b"
			put(rewritten, c.oldValue)
			put(deleted, c.oldValue)
			oldRevision := s.Revision()
			if c.hardened {
				put(security.Key, "{}")
			}
			put(rewritten, "k8s:enc:new")
			check(s.Apply(&pb.InternalRaftRequest{DeleteRange: &pb.DeleteRangeRequest{Key: []byte(deleted)}}).Err)

			d := directory{path: t.TempDir(), stateDir: stateDirOf(t)}
			file, err := d.save(snapshotapi.Manual, s, etcddb.Origin{Taken: time.Now()})
			check(err)
			path := filepath.Join(d.path, file.Name)
			content, err := os.ReadFile(path)
			check(err)
			if got := bytes.Contains(content, []byte(c.oldValue)); got != c.wantHistory {
				t.Errorf("the file has the old value: got %t, want %t", got, c.wantHistory)
			}
			if report, err := Verify(t.Context(), path, etcddb.Options{}, Checks{}); err != nil || report.Encrypted != 1 {
				t.Errorf("verify: got %+v, %v, want one encrypted object", report, err)
			}
			if _, info, err := etcddb.Read(path, etcddb.Options{}); err != nil || info.Revision != s.Revision() {
				t.Errorf("read: got revision %d, %v, want %d", info.Revision, err, s.Revision())
			}
			for _, key := range []string{rewritten, deleted} {
				if live, err := s.Range(&pb.RangeRequest{Key: []byte(key), Revision: oldRevision}); err != nil || len(live.Kvs) != 1 {
					t.Errorf("%s in the live store: got %v, %v, want its old version", key, live, err)
				}
			}
		})
	}
}
