package snapshot

import (
	"context"
	"log/slog"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/tripod-cluster/tripod/api/snapshotapi"
	"github.com/tripod-cluster/tripod/etcdapi/etcddb"
	"github.com/tripod-cluster/tripod/store"
)

const year = 365 * 24 * time.Hour

// clockSkew is the offset of a host's clock, which a test changes while a schedule runs.
type clockSkew struct{ atomic.Int64 }

func newClockSkew(d time.Duration) *clockSkew {
	s := &clockSkew{}
	s.set(d)
	return s
}

func (s *clockSkew) set(d time.Duration) { s.Store(int64(d)) }

// withSkewedSchedule calls f while an hourly schedule runs that keeps 2 snapshots. The host's clock is offset by skew.
// It must be called in a synctest bubble.
func withSkewedSchedule(t *testing.T, dir string, state *store.Store, skew *clockSkew, f func(s *Schedule)) {
	t.Helper()
	s, err := New(Config{
		Log: slog.New(slog.DiscardHandler), Dir: dir, StateDir: stateDirOf(t), Peer: "p", Settings: fixed(time.Hour, 2), Store: state,
		Origin: func() etcddb.Origin { // A real cluster writes continuously.
			write := &pb.InternalRaftRequest{Put: &pb.PutRequest{Key: []byte("lease"), Value: []byte("renewed")}}
			if res := state.Apply(write); res.Err != nil {
				t.Error(res.Err)
			}
			return etcddb.Origin{Cluster: 0xa1}
		}, Ready: func() bool { return true }, Uploads: func() bool { return false },
		Clock: func() time.Time { return time.Now().Add(time.Duration(skew.Load())) },
	})
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error)
	go func() { done <- s.Run(ctx) }()
	synctest.Wait()
	f(s)
	cancel()
	if err := <-done; err != nil {
		t.Error(err)
	}
}

// countSnapshots adds the files in dir to seen and returns how many have been seen in total.
func countSnapshots(t *testing.T, dir string, seen map[string]bool) int {
	t.Helper()
	for _, n := range inDirectory(t, dir) {
		seen[n] = true
	}
	return len(seen)
}

// After a clock that was a year ahead is corrected, snapshots are taken hourly and the new ones are kept. The status
// warns about the future-dated snapshots until they are pruned.
func TestSchedule_ContinuesAfterFastClockIsCorrected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir, state, skew, seen := t.TempDir(), sample(t, 1), newClockSkew(year), map[string]bool{}
		withSkewedSchedule(t, dir, state, skew, func(*Schedule) { time.Sleep(2*time.Hour + time.Minute); synctest.Wait() })
		skew.set(0)
		before := countSnapshots(t, dir, seen)
		withSkewedSchedule(t, dir, state, skew, func(s *Schedule) {
			for hour := range 4 {
				time.Sleep(time.Minute)
				synctest.Wait()
				if got := countSnapshots(t, dir, seen); got != before+1+hour {
					t.Errorf("hour %d: got %d new snapshots, want %d", hour, got-before, hour+1)
				}
				newest := s.Status()[0].Newest
				if age := time.Since(newest); age < 0 || age > 2*time.Minute {
					t.Errorf("hour %d: the newest snapshot is from %s, want the last 2 minutes", hour, newest)
				}
				if p := s.Status()[0]; (p.Problem() != nil) != (hour < 1) || p.Late {
					t.Errorf("hour %d: got problem %v, want one only in hour 0 and no late snapshot", hour, p.Problem())
				}
				time.Sleep(59 * time.Minute)
				synctest.Wait()
			}
		})
	})
}

// A clock jump neither stops nor speeds up the schedule, and no snapshot is reported as late.
func TestSchedule_IgnoresClockJumps(t *testing.T) {
	for _, jump := range []time.Duration{year, -year, 3 * time.Hour, -3 * time.Hour, -time.Hour} {
		synctest.Test(t, func(t *testing.T) {
			dir, state, skew, seen := t.TempDir(), sample(t, 1), newClockSkew(0), map[string]bool{}
			withSkewedSchedule(t, dir, state, skew, func(s *Schedule) {
				for hour := range 6 {
					time.Sleep(10 * time.Minute)
					synctest.Wait()
					if got := countSnapshots(t, dir, seen); got != hour+1 {
						t.Errorf("jump by %s, hour %d: got %d snapshots, want %d", jump, hour, got, hour+1)
					}
					if hour == 2 {
						skew.set(jump)
					}
					if p := s.Status()[0]; p.Late || p.Error != "" || (p.Problem() != nil) != !p.Ahead.IsZero() {
						t.Errorf("jump by %s, hour %d: %v", jump, hour, p.Problem())
					}
					time.Sleep(50 * time.Minute)
					synctest.Wait()
				}
			})
		})
	}
}

// A host without an RTC battery boots with a past date and takes one snapshot. Correcting the clock does not trigger
// another one before the interval ends.
func TestSchedule_BootWithPastDateTakesOneSnapshot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir, state, skew, seen := t.TempDir(), sample(t, 1), newClockSkew(0), map[string]bool{}
		withSkewedSchedule(t, dir, state, skew, func(*Schedule) {})
		skew.set(-6 * year)
		withSkewedSchedule(t, dir, state, skew, func(s *Schedule) {
			time.Sleep(time.Minute)
			skew.set(0)
			time.Sleep(50 * time.Minute)
			synctest.Wait()
			if got := countSnapshots(t, dir, seen); got != 2 {
				t.Errorf("got %d snapshots, want 2", got)
			}
			time.Sleep(10 * time.Minute)
			synctest.Wait()
			if got := countSnapshots(t, dir, seen); got != 3 {
				t.Errorf("got %d snapshots after an hour, want 3", got)
			}
		})
	})
}

// Peers that share a directory count each other's snapshots, regardless of their clocks. After a start, the interval
// continues from the newest existing snapshot.
func TestSnapshotTimer_CountsSnapshotsOfOtherPeers(t *testing.T) {
	start := time.Now()
	file := func(rev int64, date time.Time) snapshotapi.File {
		return snapshotapi.File{Name: FileName(snapshotapi.Auto, date, rev, one), Kind: snapshotapi.Auto, Taken: date, Revision: rev}
	}
	r := snapshotTimer{interval: time.Hour}
	mine := file(1, start.Add(-20*time.Minute))
	r.observeSnapshotFiles(start, start, []snapshotapi.File{mine, {Name: "x", Kind: snapshotapi.Manual, Taken: start}})
	if r.due(start.Add(39*time.Minute)) || !r.due(start.Add(40*time.Minute)) {
		t.Error("want the next snapshot due an hour after the one found at startup")
	}
	now := start.Add(30 * time.Minute)
	theirs := file(2, start.Add(-year))
	r.observeSnapshotFiles(now, now, []snapshotapi.File{mine, theirs})
	if r.due(start.Add(89*time.Minute)) || !r.due(start.Add(90*time.Minute)) {
		t.Error("want another peer's snapshot to restart the interval")
	}
	r.observeSnapshotFiles(now, now, nil)
	if !r.due(now) {
		t.Error("want a snapshot due after all were deleted")
	}
	r.lastAttempt = now
	if r.due(now.Add(retryAfter-1)) || !r.due(now.Add(retryAfter)) {
		t.Error("want a pause of retryAfter after an attempt")
	}
}
