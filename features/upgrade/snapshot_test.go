package upgrade

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// slowSnapshotCluster takes the given time for each snapshot.
type slowSnapshotCluster struct {
	*fakeClusterWithDatabase
	duration time.Duration
	err      error
	started  atomic.Int32
}

func newSlowSnapshotCluster(t *testing.T, duration time.Duration) *slowSnapshotCluster {
	c := &slowSnapshotCluster{fakeClusterWithDatabase: newFakeClusterWithDatabase(t, Plan{Stage: Snapshot}), duration: duration}
	c.coordinator.Cluster = c
	return c
}

func (c *slowSnapshotCluster) Snapshot() (string, error) {
	c.started.Add(1)
	select {
	case <-time.After(c.duration):
	case <-c.t.Context().Done():
	}
	return "taken", c.err
}

// leadFor runs one term of simulated time, which must end punctually.
func (c *fakeClusterWithDatabase) leadFor(term time.Duration) Progress {
	ctx, cancel := context.WithTimeout(c.t.Context(), term)
	defer cancel()
	started := time.Now()
	must(c.t, c.coordinator.Lead(ctx))
	if got := time.Since(started); got != term {
		c.t.Errorf("Lead returned after %s, want %s", got, term)
	}
	return c.runSteps(0)
}

func TestSnapshotStage_SlowSnapshotIsTakenOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newSlowSnapshotCluster(t, 150*time.Second)
		if p := c.leadFor(70 * time.Second); len(p.Waits) != 1 || !strings.Contains(p.Waits[0], "snapshot") {
			t.Errorf("got the waiting reasons %q, want the snapshot", p.Waits)
		}
		if p := c.leadFor(90 * time.Second); p.Snapshot != "taken" || c.started.Load() != 1 {
			t.Errorf("got the snapshot %q after %d attempts, want it after one", p.Snapshot, c.started.Load())
		}
	})
}

func TestSnapshotStage_ResumesAfterTimeLimit(t *testing.T) {
	for pause, wantAttempts := range map[time.Duration]int32{0: 1, 5 * time.Minute: 1, time.Hour: 2} {
		synctest.Test(t, func(t *testing.T) {
			c := newSlowSnapshotCluster(t, 12*time.Minute)
			if p := c.leadFor(11*time.Minute + pause); p.Runs() {
				t.Fatalf("got %+v, want a stopped plan", p)
			}
			_, err := c.coordinator.Command(t.Context(), "resume", nil)
			must(t, err)
			if p := c.leadFor(70 * time.Second); c.started.Load() != wantAttempts || (p.Snapshot != "") != (wantAttempts == 1) {
				t.Errorf("resumed after %s: got the snapshot %q and %d attempts, want %d", pause, p.Snapshot, c.started.Load(), wantAttempts)
			}
		})
	}
}

func TestSnapshotStage_PausesAfterFailure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newSlowSnapshotCluster(t, 30*time.Second)
		c.err = errors.New("the disk is full")
		if p := c.leadFor(time.Hour); c.started.Load() < 2 || c.started.Load() > 11 || !strings.Contains(strings.Join(p.Stopped, " "), c.err.Error()) {
			t.Errorf("got %d attempts and the reasons %q, want one a minute and a stop with the error", c.started.Load(), p.Stopped)
		}
	})
}

type hangingPeersCluster struct{ Cluster }

func (c hangingPeersCluster) Peers(ctx context.Context) []Member {
	<-ctx.Done()
	return c.Cluster.Peers(ctx)
}

func TestLead_StoresTimeoutWhenStepsHang(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFakeClusterWithDatabase(t, Plan{Stage: Install})
		c.coordinator.Cluster = hangingPeersCluster{c}
		if p := c.leadFor(time.Hour); p.Runs() {
			t.Errorf("got %+v, want a stopped plan", p)
		}
	})
}
