package readiness

import (
	"context"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tripod-cluster/tripod/raftfsm"
)

// scriptedRaft reports the status that its function returns for the time since the start.
type scriptedRaft struct {
	Raft
	began     time.Time
	status    func(elapsed time.Duration) raftfsm.Status
	mustYield bool
}

func (r scriptedRaft) Status(context.Context) raftfsm.Status { return r.status(time.Since(r.began)) }
func (r scriptedRaft) MustYield() (yield, checked bool)      { return r.mustYield, true }

func threeVoters(answering int, leader raftfsm.PeerID) raftfsm.Status {
	status := raftfsm.Status{Leader: leader}
	for i := range 3 {
		status.Peers = append(status.Peers, raftfsm.PeerStatus{Member: raftfsm.Member{Voter: true}, Reachable: i < answering})
	}
	return status
}

func TestAwaitStart_WaitsOnlyWhileThePeerCanComeToServe(t *testing.T) {
	const never = time.Hour
	always := func(status raftfsm.Status) func(time.Duration) raftfsm.Status {
		return func(time.Duration) raftfsm.Status { return status }
	}
	siteBoot := func(elapsed time.Duration) raftfsm.Status {
		switch {
		case elapsed < 3*time.Second:
			return threeVoters(1, 0)
		case elapsed < 12*time.Second:
			return threeVoters(2, 0)
		}
		return threeVoters(3, 1)
	}
	for name, test := range map[string]struct {
		status            func(time.Duration) raftfsm.Status
		mustYield         bool
		servesAfter, want time.Duration
	}{
		"restart in a healthy cluster":   {status: always(threeVoters(3, 1)), servesAfter: time.Minute, want: time.Minute},
		"slow peers under a leader":      {status: always(threeVoters(1, 1)), servesAfter: time.Minute, want: time.Minute},
		"peers that boot together":       {status: siteBoot, servesAfter: 40 * time.Second, want: 40 * time.Second},
		"no quorum":                      {status: always(threeVoters(1, 0)), servesAfter: never, want: maxTimeWithoutQuorum},
		"not added to a cluster":         {status: always(raftfsm.Status{}), servesAfter: never, want: maxTimeWithoutQuorum},
		"no election succeeds":           {status: always(threeVoters(3, 0)), servesAfter: never, want: maxTimeWithoutLeader},
		"the API never becomes ready":    {status: always(threeVoters(3, 1)), servesAfter: never, want: MaxStartTime},
		"split brain":                    {status: always(threeVoters(3, 1)), mustYield: true, servesAfter: never},
		"the disks of a quorum are full": {status: always(raftfsm.Status{Leader: 1, NoRoom: true}), servesAfter: never},
	} {
		synctest.Test(t, func(t *testing.T) {
			raft := scriptedRaft{began: time.Now(), status: test.status, mustYield: test.mustYield}
			tracker := NewTracker(raft, nil, 2380, slog.New(slog.DiscardHandler))
			defer time.AfterFunc(test.servesAfter, func() { tracker.SetWaiting("") }).Stop()
			if !tracker.Starting() {
				t.Errorf("%s: a new peer is not starting", name)
			}
			tracker.AwaitStart(t.Context())
			if got := time.Since(raft.began); got < test.want || got > test.want+quorumPollInterval {
				t.Errorf("%s: the start took %v, want %v", name, got, test.want)
			}
			if tracker.SetWaiting("a leader"); tracker.Starting() {
				t.Errorf("%s: the peer is still starting", name)
			}
		})
	}
}
