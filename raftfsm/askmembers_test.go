package raftfsm

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"testing"
	"time"
)

func TestAskMembers_FromAStoppedPeer(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 3, nil)
	stopped := c.followers()[0]
	c.sameState()
	c.stop(stopped)
	local, err := ReadOffline(stopped.cfg.Dir, nil)
	if err != nil {
		t.Fatal(err)
	}
	clientTLS := func() (*tls.Config, error) {
		_, client, err := stopped.cfg.TLS()
		return client, err
	}
	c.until("both other members name the leader", func() bool {
		got, leader := local.AskMembers(c.ctx(), clientTLS), c.leader().id
		return len(got) == 2 && got[0].Leader == leader && got[1].Leader == leader && got[0].CanVote
	})
}

func TestMayBePartitioned_IsolatedOrOthersDown(t *testing.T) {
	c := newCluster(t, 3, nil)
	p := c.followers()[0]
	c.sameState()
	c.net.isolate(p.id, true, c.peers)
	if !p.MayBePartitioned(c.ctx()) {
		t.Error("cut off from both others: got false, want true")
	}
	for _, other := range c.peers {
		if other != p {
			c.stop(other)
		}
	}
	c.net.isolate(p.id, false, c.peers)
	c.until("the refused connections show that the others are down", func() bool { return !p.MayBePartitioned(c.ctx()) })
}

func TestRPC_CallDoesNotWaitForAnotherCallersDial(t *testing.T) {
	peers := &rpcPeers{}
	dialing, release := make(chan struct{}), make(chan struct{})
	peers.dial = func(context.Context, PeerID) (net.Conn, error) {
		close(dialing)
		<-release
		return nil, errors.New("timed out")
	}
	defer close(release)
	go func() { _, _ = peers.call(context.Background(), 1, classControl, rpcStatus, nil) }()
	<-dialing

	ctx, cancel := context.WithCancel(t.Context())
	cancel() // as when a new leader is known
	done := make(chan error, 1)
	go func() {
		_, err := peers.call(ctx, 1, classControl, rpcReadIndex, nil)
		done <- err
	}()
	select {
	case err := <-done:
		if !errors.Is(err, errNotSent) {
			t.Errorf("got %v, want %v", err, errNotSent)
		}
	case <-time.After(10 * time.Second):
		t.Error("the call still waits for the dial, want it to end with its context")
	}
}
