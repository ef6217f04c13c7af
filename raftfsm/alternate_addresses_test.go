package raftfsm

import (
	"errors"
	"testing"

	"github.com/hashicorp/raft"
)

func TestAlternateAddresses_AllPeersMove(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 3, nil)
	c.leader().put(t, "before", "1")
	cluster := c.leader().ClusterID()
	var addresses []string
	for range c.peers {
		addresses = append(addresses, freeAddr(t))
	}
	for i, p := range c.peers {
		c.stop(p)
		p.cfg.ListenPeer, p.cfg.AdvertisePeer = addresses[i], addresses[i]
		// Two of the three alternates lead to the wrong peer.
		p.cfg.AlternateAddresses = func(PeerID, string) []string { return addresses }
	}
	for _, p := range c.peers {
		c.start(p)
	}
	c.until("every peer has all voters at their new addresses", func() bool {
		for _, p := range c.peers {
			for i, other := range c.peers {
				if s, _ := p.raft.server(other.id); string(s.Address) != addresses[i] || s.Suffrage != raft.Voter {
					return false
				}
			}
		}
		return true
	})
	leader := c.leader()
	leader.put(t, "after", "2")
	if got := leader.get(t, "before"); got != "1" || leader.ClusterID() != cluster {
		t.Errorf("got the value %q in cluster %x, want 1 in cluster %x", got, leader.ClusterID(), cluster)
	}
	c.sameState()
}

func TestExchange_ReachesOnlyTheNamedMember(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 3, nil)
	caller, withHandler, withoutHandler := c.peers[0], c.peers[1], c.peers[2]
	c.stop(withHandler)
	withHandler.cfg.OnExchange = func(message []byte) ([]byte, error) { return append(message, " received"...), nil }
	c.start(withHandler)

	if reply, err := caller.Exchange(c.ctx(), withHandler.id, withHandler.cfg.AdvertisePeer, []byte("plan")); string(reply) != "plan received" {
		t.Errorf("got %q, %v, want the handler's reply", reply, err)
	}
	if reply, err := caller.Exchange(c.ctx(), withoutHandler.id, withHandler.cfg.AdvertisePeer, nil); err == nil {
		t.Errorf("got %q from another member's address, want an error", reply)
	}
	if _, err := caller.Exchange(c.ctx(), withoutHandler.id, withoutHandler.cfg.AdvertisePeer, nil); !errors.Is(err, errors.ErrUnsupported) {
		t.Errorf("got %v from a member without a handler, want ErrUnsupported", err)
	}
}
