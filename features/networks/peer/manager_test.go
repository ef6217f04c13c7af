package peer

import (
	"testing"

	"github.com/tripod-cluster/tripod/api/operation"
	"github.com/tripod-cluster/tripod/controlplane/operations"
	"github.com/tripod-cluster/tripod/raftfsm"
)

func TestRollout_OnePeerAtATime(t *testing.T) {
	order := new(Manager).rollout(nil).Order
	// Each letter is a peer: o serves the old CIDRs and n the new ones. Upper case means unreachable.
	// The peers l (a non-voter), b (behind) and f (with a full disk) are reachable and serve the old CIDRs.
	for peers, want := range map[string]string{
		"ooo": "a", "Ooo": "", "noo": "b", "nOo": "", "nno": "c",
		"ooO": "", "Noo": "", "noooO": "b", "o": "a", "oo": "a", "no": "b",
		"oob": "", "oof": "", "ooOll": "", "oooof": "a", "ool": "a", "nnf": "c",
	} {
		var all []operations.RolloutPeer
		var health []operation.Peer
		for i, c := range peers {
			s := operations.RolloutPeer{Name: string(rune('a' + i)), Progress: operations.ProgressOf(c != 'n' && c != 'N', false), Leader: i == 0}
			status := raftfsm.PeerStatus{Member: raftfsm.Member{Name: s.Name, Voter: c != 'l'}, Reachable: c >= 'a', DiskFull: c == 'f'}
			if c == 'b' {
				status.Behind = "it has lost its log"
			}
			all, health = append(all, s), append(health, operations.PeerHealth(status))
		}
		got := ""
		for i, s := range all {
			runsOutdated := peers[i] >= 'a' && s.Progress == operations.Outdated
			if runsOutdated && order.HasTurn(s.Name, all) && operation.MayStop(s.Name, operation.Restart, health) == nil {
				got += s.Name
			}
		}
		if got != want {
			t.Errorf("%s: got %q allowed to restart, want %q", peers, got, want)
		}
	}
}
