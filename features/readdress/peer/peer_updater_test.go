package peer

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/raftfsm"
)

type fakeRaft struct {
	Raft
	members, expected []raftfsm.Member
}

func (r fakeRaft) Members() []raftfsm.Member  { return r.members }
func (r fakeRaft) Expected() []raftfsm.Member { return r.expected }

func TestApplyDue_RestoreDoesNotStartAPlan(t *testing.T) {
	self := raftfsm.Member{ID: 1, PeerAddr: "127.0.0.1:2380"}
	other := raftfsm.Member{ID: 2, PeerAddr: "192.0.2.12:2380"}
	state, err := Open(t.TempDir(), peer.Identity{ID: self.ID.String(), Address: "127.0.0.1"})
	if err != nil {
		t.Fatal(err)
	}
	plan := move{Mapping: mustParse(t, siteMapping), Peers: map[string]transition{other.ID.String(): {From: "192.0.2.12", To: "198.51.100.12"}}}
	if err := state.adopt(history{}.with(plan)); err != nil {
		t.Fatal(err)
	}
	moved := raftfsm.Member{ID: other.ID, PeerAddr: "198.51.100.12:2380"}
	for wantApplied, members := range [][]raftfsm.Member{{self}, {self, moved}} {
		updater := PeerUpdater{State: state, Raft: fakeRaft{members: members, expected: []raftfsm.Member{other}}}
		if _, err := updater.applyDue(t.Context()); err != nil || len(state.get().applied()) != wantApplied {
			t.Errorf("with the members %v: got %v and the applied moves %v, want %d", members, err, state.get().Applied, wantApplied)
		}
	}
}

// wantRestarts gives every peer in the old subnet one attempt, and starts none of them again.
func (s *site) wantRestarts(want ...string) {
	s.t.Helper()
	var got []string
	for _, p := range s.peers {
		if p.subnet != oldNet {
			continue
		}
		restart, err := p.applyDue(s.t.Context())
		must(s.t, err)
		if restart {
			got = append(got, p.State.identity.Name)
		}
	}
	if !slices.Equal(got, want) {
		s.t.Fatalf("got restarts of %v, want %v", got, want)
	}
}

// moveVIP publishes a change of the virtual IP, without the check that the new address is free.
func (p *sitePeer) moveVIP(t *testing.T) {
	service := p.service()
	m := newMove(mustParse(t, "192.0.2.10=192.0.2.9"), nil, service.exchange(t.Context(), nil), oldNet+".10")
	_, err := service.publish(t.Context(), history{}.with(m))
	must(t, err)
}

func TestApplyDue_PeersRestartInTurnIfNoneMoves(t *testing.T) {
	s := newSite(t)
	s.peers[0].moveVIP(t)
	for _, p := range s.peers {
		s.wantRestarts(p.State.identity.Name)
		p.start()
	}
	s.wantRestarts()
}

func TestApplyDue_NoRestartForAPool(t *testing.T) {
	s := newSite(t)
	must(t, s.peers[0].readdress("192.0.2.200/29=192.0.2.208/29 192.0.2.128/28=192.0.2.144/28"))
	s.wantRestarts()
	for _, p := range s.peers {
		if pending := p.State.get().pending(); len(pending) > 0 || hasPendingEdits(p.dir) {
			t.Errorf("%s: got the pending moves %v, want the move applied without an edit", p.address(), pending)
		}
	}
}

func TestApplyDue_WaitForAPeerThatIsDownEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t)
		s.peers[0].subnet = newNet
		s.peers[1].moveVIP(t)
		for _, p := range s.peers[1:] {
			s.wantRestarts()
			time.Sleep(turnTimeout)
			s.wantRestarts(p.State.identity.Name)
			p.start()
		}
	})
}

func TestApplyDue_NoWaitWhileNoPeerServes(t *testing.T) {
	s := newSite(t)
	s.peers[0].moveVIP(t)
	for _, p := range s.peers {
		p.State.setCondition(nil, "")
	}
	s.wantRestarts("host1", "host2", "host3")
}
