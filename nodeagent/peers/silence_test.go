package peers

import (
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
)

func TestLeaveIfStillSilent_NeedsASilentPeerAndAReadyOne(t *testing.T) {
	c := newCluster(t, 2)
	hole := newBlackHole(t, c.peers[0].addr)
	s, err := New(hole.addr)
	if err != nil {
		t.Fatal(err)
	}
	client := c.client(s)
	client.transport.HTTP2.PingTimeout = time.Hour
	getAnyhow(t, client)
	if err := s.Update([]string{hole.addr, c.peers[1].addr}); err != nil {
		t.Fatal(err)
	}
	if client.leaveIfStillSilent(t.Context(), hole.addr, 0) {
		t.Fatal("the client left a peer that answers")
	}
	hole.swallow.Store(true)
	c.peers[1].sick.Store(true)
	poll.Until(t, time.Minute, "the peer is silent", func() bool { _, silence := s.mostSilent(); return silence > silentAfter })
	if client.leaveIfStillSilent(t.Context(), hole.addr, 0) {
		t.Fatal("the client left for a peer that is not ready")
	}
	c.peers[1].sick.Store(false)
	go client.Run(t.Context(), time.Hour)
	poll.Until(t, time.Minute, "the client leaves the silent peer", func() bool { return s.Current() != hole.addr })
	if got := getAnyhow(t, client); got != c.peers[1].addr {
		t.Errorf("got an answer from %s, want one from the other peer", got)
	}
}
