package raftfsm

import (
	"testing"
	"time"
)

func TestStatus_SilenceCountsFromTheStartOfTheLeadership(t *testing.T) {
	c := newCluster(t, 3, nil)
	former, before := c.leader(), time.Now()
	c.stop(former)
	for _, p := range c.leader().Status(c.ctx()).Peers {
		if p.Member.ID == former.id && (p.Reachable || p.LastContact.Before(before)) {
			t.Errorf("got %+v, want an unreachable peer with a last contact after %v", p, before)
		}
	}
}
