package dualstack

import (
	"testing"

	"github.com/tripod-cluster/tripod/networks"
)

func TestMayRestart_OnePeerAtATime(t *testing.T) {
	one, both := networks.Default(networks.IPv4), networks.Default(networks.IPv4, networks.IPv6)
	// Each letter is a peer: o serves the old CIDRs and n the new ones. Upper case means unreachable.
	for peers, want := range map[string]string{
		"ooo": "a", "Ooo": "", "noo": "b", "nOo": "", "nno": "c",
		"ooO": "", "Noo": "", "noooO": "b", "o": "a", "oo": "a", "no": "b",
	} {
		var all []peerState
		for i, c := range peers {
			s := peerState{name: string(rune('a' + i)), reachable: c >= 'a', networks: one}
			if c == 'n' || c == 'N' {
				s.networks = both
			}
			all = append(all, s)
		}
		got := ""
		for _, s := range all {
			if s.reachable && !s.networks.Equal(both) && mayRestart(s.name, all, both) {
				got += s.name
			}
		}
		if got != want {
			t.Errorf("%s: got %q allowed to restart, want %q", peers, got, want)
		}
	}
}
