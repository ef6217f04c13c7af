package peer

import (
	"testing"

	"github.com/tripod-cluster/tripod/api/networks"
	"github.com/tripod-cluster/tripod/api/operation"
	"github.com/tripod-cluster/tripod/controlplane/operations"
	"github.com/tripod-cluster/tripod/raftfsm"
)

func TestRollout_OnePeerAtATime(t *testing.T) {
	one, both := networks.Default(networks.IPv4), networks.Default(networks.IPv4, networks.IPv6)
	// Each letter is a peer: o serves the old CIDRs and n the new ones. Upper case means unreachable.
	// The peers l (a non-voter), b (behind) and f (with a full disk) are reachable and serve the old CIDRs.
	for peers, want := range map[string]string{
		"ooo": "a", "Ooo": "", "noo": "b", "nOo": "", "nno": "c",
		"ooO": "", "Noo": "", "noooO": "b", "o": "a", "oo": "a", "no": "b",
		"oob": "", "oof": "", "ooOll": "", "oooof": "a", "ool": "a", "nnf": "c",
	} {
		var all []peerState
		var health []operation.Peer
		for i, c := range peers {
			s := peerState{name: string(rune('a' + i)), reachable: c >= 'a', networks: one}
			status := raftfsm.PeerStatus{Member: raftfsm.Member{Name: s.name, Voter: c != 'l'}, Reachable: s.reachable, DiskFull: c == 'f'}
			if c == 'b' {
				status.Behind = "it has lost its log"
			}
			if c == 'n' || c == 'N' {
				s.networks = both
			}
			all, health = append(all, s), append(health, operations.PeerHealth(status))
		}
		got := ""
		for _, s := range all {
			if s.reachable && !s.networks.Equal(both) && hasTurn(s.name, all, both) && operation.MayStop(s.name, restartOf(s.name, both).How, health) == nil {
				got += s.name
			}
		}
		if got != want {
			t.Errorf("%s: got %q allowed to restart, want %q", peers, got, want)
		}
	}
}
