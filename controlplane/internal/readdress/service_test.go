package readdress

import (
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/controlplane/peer"
	"github.com/tripod-cluster/tripod/raftfsm"
)

func TestService_PlanWaitsForAPeerThatHasNotRejoined(t *testing.T) {
	self := raftfsm.Member{ID: 1, PeerAddr: "127.0.0.1:2380"}
	absent := raftfsm.Member{ID: 2, Name: "host2", PeerAddr: "192.0.2.12:2380"}
	state, err := Open(t.TempDir(), peer.Identity{ID: self.ID.String(), Address: "127.0.0.1"})
	if err != nil {
		t.Fatal(err)
	}
	plan := move{Mapping: mustParse(t, siteMapping), Peers: map[string]transition{absent.ID.String(): {From: "192.0.2.12", To: "198.51.100.12"}}}
	if err := state.adopt(history{}.with(plan)); err != nil {
		t.Fatal(err)
	}
	service := Service{State: state, Raft: fakeRaft{members: []raftfsm.Member{self}, expected: []raftfsm.Member{absent}}}

	if got := statusOf(state.get().History.last(), service.exchange(t.Context(), nil), progress{}); got.Phase != peer.ReaddressPlanned {
		t.Errorf("got the phase %s, want %s", got.Phase, peer.ReaddressPlanned)
	}
	if _, err := service.cancel(t.Context()); err == nil || !strings.Contains(err.Error(), "peer host2 does not answer") {
		t.Errorf("got %v from the cancellation, want an error that names host2", err)
	}
}
