package raftfsm

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
)

func TestTransfer_FailedTargetReleasesWrites(t *testing.T) {
	t.Parallel()
	for name, fail := range map[string]func(*cluster, *peer){"crash": (*cluster).crash, "dropped packets": (*cluster).dropPackets} {
		for _, behind := range []bool{false, true} {
			t.Run(fmt.Sprint(name, ", behind=", behind), func(t *testing.T) {
				t.Parallel()
				c := newCluster(t, 3, withoutFallback)
				c.awaitProbes()
				leader, target := c.leader(), c.followers()[0]
				member, term := target.members.selfMember(), leader.raft.CurrentTerm()
				fail(c, target)
				if behind {
					leader.put(t, "before", "value")
				}
				if err := leader.members.transferTo(c.ctx(), member); err == nil || errors.Is(err, context.DeadlineExceeded) {
					t.Fatalf("got %v, want the target's failure", err)
				}
				leader.put(t, "after", "value")
				if !leader.raft.leadsIn(term) {
					t.Errorf("got term %d, want the leader of term %d to stay", leader.raft.CurrentTerm(), term)
				}
			})
		}
	}
}

func TestTransfer_TargetWinsDuringWrites(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 3, withoutFallback)
	c.awaitProbes()
	var writers sync.WaitGroup
	defer writers.Wait()
	writing, stop := context.WithCancel(t.Context())
	defer stop()
	for _, p := range c.peers {
		writers.Go(func() {
			for writing.Err() == nil {
				p.put(t, "key", "value")
			}
		})
	}
	for round := range 6 {
		leader, target := c.leader(), c.followers()[round%2]
		if err := leader.TransferLeadership(c.ctx(), target.id); err != nil {
			t.Fatal(err)
		}
		c.until("the target leads", target.IsLeader)
	}
}
