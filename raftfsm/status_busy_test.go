package raftfsm

import (
	"net"
	"slices"
	"testing"
)

func (c *cluster) statusOf(other, askedBy *peer) PeerStatus {
	peers := askedBy.Status(c.ctx()).Peers
	return peers[slices.IndexFunc(peers, func(p PeerStatus) bool { return p.Member.ID == other.id })]
}

func TestStatus_SlowPeerIsBusyUntilTheBusyTimeout(t *testing.T) {
	t.Parallel()
	reads := &gate{}
	c := newCluster(t, 3, func(c *Config) {
		c.faults.busyTimeout = minBusyTimeout
		inner := c.faults.conn
		c.faults.conn = func(conn net.Conn, peer PeerID) net.Conn { return &heldConn{inner(conn, peer), reads} }
	})
	c.awaitProbes()
	asking, slow := c.followers()[0], c.followers()[1]
	defer reads.close()()
	var got PeerStatus
	c.until("an answer is missed", func() bool { got = c.statusOf(slow, asking); return !got.Reachable })
	if !got.Busy {
		t.Errorf("got %+v after one missed answer, want a busy peer", got)
	}
	c.until("the frozen peer no longer counts as busy", func() bool { return !c.statusOf(slow, asking).Busy })
}

func TestStatus_DeadPeerIsNotBusy(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 3, withoutFallback)
	c.awaitProbes()
	leader, dead := c.leader(), c.followers()[0]
	c.dropPackets(dead)
	if got := c.statusOf(dead, leader); got.Reachable || got.Busy {
		t.Errorf("got %+v, want a peer that is neither reachable nor busy", got)
	}
}
