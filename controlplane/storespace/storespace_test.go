package storespace

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/tripod-cluster/tripod/raftfsm"
	"github.com/tripod-cluster/tripod/store"
)

// newPeers returns the managers of a peer with 8 GiB and of a peer with 32 GiB, on one store.
func newPeers() (small, large *Manager) {
	s := store.New(store.Options{})
	members := func() []raftfsm.Member { return []raftfsm.Member{{ID: 1, Name: "small"}, {ID: 2, Name: "large"}} }
	small = &Manager{Store: s, Proposer: store.NewLocal(s), Self: 1, Members: members, Quota: QuotaFor(8 << 30), Log: slog.New(slog.DiscardHandler)}
	small.Memory = &MemoryMonitor{Store: s, Process: Process{Live: func() (int64, uint64) { return 0, 0 }, Capacity: func() uint64 { return 32 << 30 }}}
	large = new(*small)
	large.Self, large.Quota = 2, QuotaFor(32<<30)
	return small, large
}

// mebibyte is the value of all keys, so that a store of several GiB takes no memory.
var mebibyte = make([]byte, 1<<20)

// fill writes n MiB, in descending order of keys.
func fill(t *testing.T, m *Manager, prefix string, n int) {
	for i := n; i > 0; i-- {
		must(t, m.Store.Apply(&pb.InternalRaftRequest{Put: &pb.PutRequest{Key: fmt.Appendf(nil, "%s%04d", prefix, i), Value: mebibyte}}).Err)
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func write(t *testing.T, m *Manager) error {
	result, err := store.WithQuota(m.Proposer, m.Store, m.Quota, uint64(m.Self)).Propose(t.Context(), &pb.InternalRaftRequest{Put: &pb.PutRequest{Key: []byte("lease")}})
	return errors.Join(err, result.Err)
}

// runFor runs a loop for d of synctest's simulated time.
func runFor(t *testing.T, d time.Duration, loop func(context.Context) error) {
	ctx, cancel := context.WithTimeout(t.Context(), d+time.Second)
	defer cancel()
	must(t, loop(ctx))
}

func TestQuotaFor_Memory(t *testing.T) {
	for mib, want := range map[uint64]int64{0: 4, 2048: 4, 8192: 4, 15_900: 8, 24_100: 12, 1 << 20: 16} {
		if got := QuotaFor(mib << 20); got != want<<30 {
			t.Errorf("%d MiB: got %d bytes, want %d GiB", mib, got, want)
		}
	}
}

func TestAlarm_SmallestPeerDecides(t *testing.T) {
	for name, resolve := range map[string]func(t *testing.T, small, large *Manager){
		"more memory": func(t *testing.T, small, large *Manager) {
			small.Quota = large.Quota
			runFor(t, checkInterval, small.Run)
		},
		"peer removed": func(t *testing.T, _, large *Manager) {
			large.Members = func() []raftfsm.Member { return []raftfsm.Member{{ID: large.Self}} }
			runFor(t, checkInterval, large.Lead)
		},
		"objects deleted while the peer is down": func(t *testing.T, _, large *Manager) {
			must(t, large.propose(t.Context(), &pb.InternalRaftRequest{DeleteRange: &pb.DeleteRangeRequest{Key: []byte("/a/3"), RangeEnd: []byte("/a0")}}))
			runFor(t, minHistoryAge+checkInterval, large.Lead)
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			small, large := newPeers()
			fill(t, large, "/a/", 4200)
			must(t, write(t, large))
			if err := write(t, small); !errors.Is(err, rpctypes.ErrGRPCNoSpace) {
				t.Fatalf("got %v, want NOSPACE", err)
			}
			for _, loop := range []func(context.Context) error{small.Run, large.Run, large.Lead} {
				runFor(t, checkInterval, loop)
			}
			if err := large.Status().Problem(); err == nil || !strings.Contains(err.Error(), "peer small") {
				t.Fatalf("got %v, want a problem that names the small peer", err)
			}
			resolve(t, small, large)
			if err := write(t, large); err != nil {
				t.Errorf("%s: got %v, want writes to resume", name, err)
			}
		})
	}
}

func TestLead_CompactsOnlyLargeAndOldHistory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, _ := newPeers()
		overwrite := func() {
			for range 400 {
				fill(t, m, "/a/", 1)
			}
		}
		overwrite()
		runFor(t, 5*minHistoryAge, m.Lead)
		overwrite()
		runFor(t, minHistoryAge, m.Lead)
		if got := m.Store.CompactRevision(); got > 0 {
			t.Fatalf("got a compaction at revision %d, want none yet", got)
		}
		runFor(t, 5*minHistoryAge, m.Lead)
		if got := m.Store.HistorySize() >> 20; got != 400 {
			t.Errorf("got %d MiB of history, want the newer 400", got)
		}
	})
}

func TestLead_DeletesOnlyTheOldestEvents(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, _ := newPeers()
		const other = "/registry/events.example.com/"
		check := func(prefix string, want int) {
			t.Helper()
			found, err := m.Store.Range(&pb.RangeRequest{Key: []byte(prefix), RangeEnd: []byte(prefix + "z")})
			must(t, err)
			if len(found.Kvs) != want || string(found.Kvs[want-1].Key) != fmt.Sprintf("%s%04d", prefix, want) {
				t.Errorf("%s: got %d keys, want the newest %d", prefix, len(found.Kvs), want)
			}
		}
		fill(t, m, other, 300)
		fill(t, m, eventsStart, 250)
		runFor(t, checkInterval, m.Lead)
		check(eventsStart, 250)
		fill(t, m, eventsStart, 1000)
		runFor(t, checkInterval, m.Lead)
		check(eventsStart, 230)
		check(other, 300)
	})
}
