package raftfsm

import (
	"fmt"
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

// newNudgeCluster starts three voters whose followers learn of a commit only from a nudge or from the next entry.
func newNudgeCluster(t *testing.T, gap, delay time.Duration) *cluster {
	t.Helper()
	c := newCluster(t, 3, func(c *Config) { c.faults.commitTimeout = time.Hour })
	for _, p := range c.peers {
		p.nudges.mu.Lock()
		p.nudges.gap, p.nudges.delay = gap, delay
		p.nudges.mu.Unlock()
	}
	return c
}

// putUntilNudgeIsDelayed writes at the leader until follower has not been told of the last commit and no nudge is due.
// One write may not be enough, because an entry that is sent late carries its own commit index. It returns the last value
// of the key.
func putUntilNudgeIsDelayed(t *testing.T, c *cluster, follower *peer, key string) (value string) {
	t.Helper()
	leader, id, writes := c.leader(), raft.ServerID(follower.id.String()), 0
	c.until("the leader delays a nudge", func() bool {
		writes++
		value = fmt.Sprint(writes)
		leader.put(t, key, value)
		d := leader.nudges
		d.mu.Lock()
		defer d.mu.Unlock()
		return !d.isDue(follower.id, id) && leader.peers.trans.toldCommit(id, d.term) < d.index
	})
	return value
}

func TestNudger_RequestsOfFollowersAreNotDelayed(t *testing.T) {
	t.Parallel()
	c := newNudgeCluster(t, time.Hour, time.Hour)
	for range 5 {
		for _, follower := range c.followers() {
			want := putUntilNudgeIsDelayed(t, c, follower, "key")
			if err := follower.ReadIndex(c.ctx()); err != nil {
				t.Fatal(err)
			}
			if got := follower.get(t, "key"); got != want {
				t.Fatalf("linearizable read: got %q, want %q", got, want)
			}
			follower.put(t, "key", "own")
			if got := follower.get(t, "key"); got != "own" {
				t.Fatalf("read after the follower's write: got %q, want %q", got, "own")
			}
		}
	}
}

func TestNudger_LastCommitReachesIdleFollowers(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		name       string
		gap, delay time.Duration
	}{
		{name: "after the delay in a burst", gap: time.Hour, delay: nudgeDelay},
		{name: "without a delay outside a burst", gap: 0, delay: time.Hour},
	} {
		t.Run(test.name, func(t *testing.T) {
			t.Parallel()
			c := newNudgeCluster(t, test.gap, test.delay)
			for i := range 5 {
				c.leader().put(t, "key", fmt.Sprint(i))
				c.sameState()
			}
		})
	}
}
