package peers

import (
	"slices"
	"testing"
)

func TestPeersWithoutQuorum_OnlyIfAPeerSaysSoAndNoneIsReady(t *testing.T) {
	c := newCluster(t, 2)
	set, err := New(c.addrs()...)
	if err != nil {
		t.Fatal(err)
	}
	client := c.client(set)
	expect := func(situation string, want ...string) {
		t.Helper()
		if got := client.PeersWithoutQuorum(t.Context()); !slices.Equal(got, want) {
			t.Errorf("%s: got %q, want %q", situation, got, want)
		}
	}
	expect("all peers are ready")
	current := c.peer(getAnyhow(t, client))
	current.sick.Store(true)
	expect("only the current peer is partitioned")
	for _, p := range c.peers {
		if p != current {
			p.srv.Close()
		}
	}
	expect("the other peer is down", current.addr)
	current.electing.Store(true)
	expect("an election ends during the check")
	client.CloseConnections()
	current.srv.Close()
	expect("no peer answers")
}
