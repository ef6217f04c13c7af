package storage

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tripod-cluster/tripod/store"
)

// Upstream restarts a rejected watch immediately. That busy loop would take CPU time from the election.
func TestLeaderWatch_DelaysRejectionWithoutLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ended := func(c <-chan struct{}) bool {
			select {
			case <-c:
				return true
			default:
				return false
			}
		}
		l := newLeaderWatch(nil, time.Second)
		begin := time.Now()
		if lost := l.await(t.Context(), nil); ended(lost) || time.Since(begin) != 0 {
			t.Errorf("with a leader: got wait %s and lost = %t, want 0s and false", time.Since(begin), ended(lost))
		}
		noLeader := errors.New("no leader")
		l.record(noLeader, time.Now())
		time.Sleep(time.Second)
		l.record(noLeader, time.Now())
		begin = time.Now()
		if lost := l.await(t.Context(), nil); !ended(lost) || time.Since(begin) != refuseAfter {
			t.Errorf("without a leader: got wait %s and lost = %t, want refuseAfter and true", time.Since(begin), ended(lost))
		}
		begin = time.Now()
		go func() {
			time.Sleep(2 * time.Second)
			l.record(nil, time.Now())
		}()
		if lost := l.await(t.Context(), nil); ended(lost) || time.Since(begin) != 2*time.Second {
			t.Errorf("with a returning leader: got wait %s and lost = %t, want 2s and false", time.Since(begin), ended(lost))
		}
	})
}

// switchableProposer is a proposer whose leader can be switched off.
type switchableProposer struct {
	store.Proposer
	noLeader atomic.Bool
}

func (a *switchableProposer) ReadIndex(context.Context) error {
	if a.noLeader.Load() {
		return errors.New("no leader")
	}
	return nil
}

// Health reflects the loss or return of the leader within a second, although idle probing is less frequent. Clients are
// rejected much later.
func TestLeaderWatch_HealthUpdatesWithinASecond(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := &switchableProposer{}
		l := newLeaderWatch(p, DefaultLeaderTimeout)
		go l.run(t.Context())
		after := func(noLeader bool, d time.Duration, healthy, serving bool) {
			t.Helper()
			synctest.Wait()
			p.noLeader.Store(noLeader)
			time.Sleep(d + time.Millisecond)
			if err, clientErr := l.healthy(), l.lately().Err(); (err == nil) != healthy || (clientErr == nil) != serving {
				t.Errorf("%v after noLeader = %t: got health %v and client error %v, want healthy = %t and serving = %t", d, noLeader, err, clientErr, healthy, serving)
			}
		}
		after(true, time.Second, false, true)
		after(false, time.Second, true, true)
		after(true, 30*time.Second, false, true)
		after(true, 20*time.Second, false, false)
		after(false, time.Second, true, true)
	})
}

func TestLeaderWatch_SlowPeerKeepsServing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := &switchableProposer{}
		p.noLeader.Store(true)
		slowUntil := time.Now().Add(2 * time.Minute)
		l := newLeaderWatch(p, DefaultLeaderTimeout)
		l.mayBePartitioned = func(context.Context) bool { return true }
		l.mayBeSlow = func() bool { return time.Now().Before(slowUntil) }
		watches := l.watchable()
		go l.run(t.Context())
		time.Sleep(time.Minute)
		if err := l.healthy(); err != nil {
			t.Errorf("a slow peer: got %v, want it to be healthy", err)
		}
		<-watches.Done()
		if got := time.Since(slowUntil); got < 0 || got > 10*time.Second {
			t.Errorf("the watches ended %v after the peer was cut off, want 0 to 10 s", got)
		}
	})
}

func TestWatches_PartitionOrOutage(t *testing.T) {
	for partitioned, want := range map[bool]time.Duration{true: 10 * time.Second, false: 50 * time.Second} {
		synctest.Test(t, func(t *testing.T) {
			p := &switchableProposer{}
			l := newLeaderWatch(p, DefaultLeaderTimeout)
			l.mayBePartitioned = func(context.Context) bool { return partitioned }
			go l.run(t.Context())
			synctest.Wait()
			p.noLeader.Store(true)
			began := time.Now()
			<-l.watchable().Done()
			if got := time.Since(began); got > want || got < want-10*time.Second {
				t.Errorf("partitioned: %t: the watches ended after %v, want within the 10 s before %v", partitioned, got, want)
			}
			if partitioned && l.lately().Err() != nil {
				t.Error("a partition ended stale reads together with the watches, want them served for longer")
			}
			p.noLeader.Store(false)
			if err := l.probe(t.Context()); err != nil || l.watchable().Err() != nil {
				t.Errorf("with a leader again: got %v, %v, want watches to be accepted", err, l.watchable().Err())
			}
		})
	}
}
