package readiness

import (
	"context"
	"sync"
	"time"

	"github.com/tripod-cluster/tripod/internal/host/delay"
	"github.com/tripod-cluster/tripod/raftfsm"
)

const (
	// MaxStartTime is the longest that AwaitStart waits.
	MaxStartTime = 3 * time.Minute
	// maxTimeWithoutQuorum covers the first connections to the other peers, and peers that start at the same moment.
	maxTimeWithoutQuorum = 5 * time.Second
	// maxTimeWithoutLeader covers several elections among peers that reach each other.
	maxTimeWithoutLeader = 30 * time.Second
	startPollInterval    = 100 * time.Millisecond
	quorumPollInterval   = 500 * time.Millisecond
)

// Starting reports whether this peer has not served yet, and is expected to do so without help. During that time, it does
// not know the state of the cluster.
func (t *Tracker) Starting() bool { return !t.startEnded.Load() && !t.Ready() }

// AwaitStart returns when this peer serves, when it needs other peers or an operator for that, after MaxStartTime, or when
// ctx ends. Starting is false from then on.
func (t *Tracker) AwaitStart(ctx context.Context) {
	defer t.startEnded.Store(true)
	ctx, cancel := context.WithTimeout(ctx, MaxStartTime)
	defer cancel()
	var blocked sync.WaitGroup
	blocked.Go(func() {
		defer cancel()
		t.awaitObstacle(ctx)
	})
	delay.Until(ctx, startPollInterval, t.Ready)
	cancel()
	blocked.Wait()
}

// awaitObstacle returns when this peer cannot begin to serve by itself, or when ctx ends.
func (t *Tracker) awaitObstacle(ctx context.Context) {
	lastQuorum, lastLeader := time.Now(), time.Now()
	for ; ctx.Err() == nil; delay.Sleep(ctx, quorumPollInterval) {
		status := t.raft.Status(ctx)
		if status.Leader != 0 {
			lastLeader = time.Now()
		}
		if status.Leader != 0 || quorumAnswers(status.Peers) {
			lastQuorum = time.Now()
		}
		mustYield, _ := t.raft.MustYield()
		if mustYield || status.Removed || status.NoRoom || status.DiskFull {
			return
		}
		if time.Since(lastQuorum) >= maxTimeWithoutQuorum || time.Since(lastLeader) >= maxTimeWithoutLeader {
			return
		}
	}
}

// quorumAnswers reports whether enough voters have answered to elect a leader.
func quorumAnswers(peers []raftfsm.PeerStatus) bool {
	voters, answering := 0, 0
	for _, p := range peers {
		if !p.Member.Voter {
			continue
		}
		voters++
		if p.Reachable && p.Behind == "" {
			answering++
		}
	}
	return answering > voters/2
}
