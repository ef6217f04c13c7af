package readdress

import (
	"testing"

	"github.com/tripod-cluster/tripod/controlplane/peer"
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
		if _, err := updater.applyDue(); err != nil || len(state.get().applied()) != wantApplied {
			t.Errorf("with the members %v: got %v and the applied moves %v, want %d", members, err, state.get().Applied, wantApplied)
		}
	}
}
