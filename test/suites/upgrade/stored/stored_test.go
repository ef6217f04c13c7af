package main

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/tripod-cluster/tripod/etcdapi/etcddb"
	"github.com/tripod-cluster/tripod/raftfsm"
	"github.com/tripod-cluster/tripod/store"
	"github.com/tripod-cluster/tripod/test/suites/upgrade/stored/internal/archive"
)

// Each archive in testdata holds the on-disk data of a release. Every key version, lease, user and role must be
// readable by a running peer, offline, and from the snapshot file.
func TestReleasedData_FullyReadable(t *testing.T) {
	archives, err := filepath.Glob("testdata/*.tar.gz")
	if err != nil || len(archives) == 0 {
		t.Fatalf("no archives in testdata: %v", err)
	}
	for _, file := range archives {
		text, err := os.ReadFile(strings.TrimSuffix(file, ".tar.gz") + ".txt")
		if err != nil {
			t.Fatal(err)
		}
		wantContent := func(t *testing.T, s *store.Store) {
			t.Helper()
			sn := s.Snapshot()
			defer sn.Close()
			if got, err := listing(sn); err != nil || got != string(text) {
				t.Errorf("got\n%s\nwant\n%s%v", got, text, err)
			}
		}
		fresh := func(t *testing.T) string {
			t.Helper()
			dir := t.TempDir()
			if err := archive.Unpack(file, dir); err != nil {
				t.Fatal(err)
			}
			return dir
		}
		name := filepath.Base(file)

		t.Run(name+"/peer", func(t *testing.T) {
			dir := filepath.Join(fresh(t), "raft")
			for _, start := range []string{"first", "second"} { // the second finds what today's code wrote
				s := store.New(store.Options{})
				n, err := open(dir, s, func(err error) { t.Errorf("%s start: %v", start, err) })
				if err != nil {
					t.Fatalf("%s start: %v", start, err)
				}
				ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
				if err := n.ReadIndex(ctx); err != nil {
					t.Errorf("%s start: %v", start, err)
				}
				wantContent(t, s)
				if start == "second" {
					res, err := n.Propose(ctx, &pb.InternalRaftRequest{Put: &pb.PutRequest{Key: []byte("new"), Value: []byte("value")}})
					if err != nil || res.Err != nil {
						t.Errorf("a write: %v, %v", err, res.Err)
					}
				}
				cancel()
				if err := n.Close(); err != nil {
					t.Error(err)
				}
			}
		})
		t.Run(name+"/offline", func(t *testing.T) {
			o, err := raftfsm.ReadOffline(filepath.Join(fresh(t), "raft"), nil)
			if err != nil {
				t.Fatal(err)
			}
			wantContent(t, o.Store)
			if len(o.Members) != 1 || o.Members[0].Name != "first" || !o.Members[0].Voter || o.Cluster == 0 {
				t.Errorf("cluster %x with members %+v, want one voter called first", o.Cluster, o.Members)
			}
		})
		t.Run(name+"/snapshot", func(t *testing.T) {
			s, info, err := etcddb.Read(filepath.Join(fresh(t), "snapshot.db"), etcddb.Options{})
			if err != nil {
				t.Fatal(err)
			}
			wantContent(t, s)
			if !info.Verified || info.LeasesMissing != 0 {
				t.Errorf("%+v, want a file with a checksum and all leases", info)
			}
		})
	}
}
