package snapshot

import (
	"context"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/tripod-cluster/tripod/etcdapi/etcddb"
	"github.com/tripod-cluster/tripod/store"
)

// The first peer of a new cluster has caught up before anything was written.
func TestSchedule_TakesNoSnapshotOfAnEmptyStore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for want, state := range []*store.Store{store.New(store.Options{}), sample(t, 1)} {
			always := func() bool { return true }
			s, err := New(Config{
				Log: slog.New(slog.DiscardHandler), Dir: t.TempDir(), StateDir: stateDirOf(t), Settings: fixed(time.Hour, 2), Store: state,
				Origin: func() etcddb.Origin { return etcddb.Origin{Cluster: 1} }, Ready: always, Uploads: always,
			})
			if err != nil {
				t.Fatal(err)
			}
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			err = s.Run(ctx)
			cancel()
			if got := s.Status()[0].Count; err != nil || got != want {
				t.Errorf("at revision %d: got %d snapshots and error %v, want %d", state.Revision(), got, err, want)
			}
		}
	})
}

func TestSchedule_UrgentChangeGetsOneEarlySnapshot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		state, always := sample(t, 1), func() bool { return true }
		s, err := New(Config{
			Log: slog.New(slog.DiscardHandler), Dir: t.TempDir(), StateDir: stateDirOf(t), Settings: fixed(time.Hour, 10), Store: state, UrgentPrefixes: []string{"/unused/", "/revoked/"},
			Origin: func() etcddb.Origin { return etcddb.Origin{Cluster: 1} }, Ready: always, Uploads: always,
		})
		if err != nil {
			t.Fatal(err)
		}
		for _, step := range []struct {
			key  string
			want int
		}{{key: "/first", want: 1}, {key: "/other", want: 1}, {key: "/revoked/a", want: 2}, {key: "/other", want: 2}} {
			if err := state.Apply(&pb.InternalRaftRequest{Put: &pb.PutRequest{Key: []byte(step.key)}}).Err; err != nil {
				t.Fatal(err)
			}
			ctx, cancel := context.WithTimeout(t.Context(), 2*retryAfter+time.Minute)
			err := s.Run(ctx)
			cancel()
			if got := s.Status()[0].Count; err != nil || got != step.want {
				t.Errorf("after a write of %s: got %d snapshots and error %v, want %d", step.key, got, err, step.want)
			}
		}
	})
}
