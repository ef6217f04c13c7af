package controlplane

import (
	"testing"

	"github.com/tripod-cluster/tripod/networks"
)

func TestPeersTakeUpAFamilyOneAtATime(t *testing.T) {
	one, both := networks.Default(networks.IPv4), networks.Default(networks.IPv4, networks.IPv6)
	// A letter a peer: o serves with the old networks, n with the new ones; a capital one does not answer.
	for peers, want := range map[string]string{
		"ooo": "a", "Ooo": "", "noo": "b", "nOo": "", "nno": "c",
		"ooO": "", "Noo": "", "noooO": "b", "o": "a", "oo": "a", "no": "b",
	} {
		var all []standing
		for i, c := range peers {
			s := standing{name: string(rune('a' + i)), up: c >= 'a', reports: one}
			if c == 'n' || c == 'N' {
				s.reports = both
			}
			all = append(all, s)
		}
		got := ""
		for _, s := range all {
			if s.up && !s.reports.Equal(both) && turnOf(s.name, all, both) {
				got += s.name
			}
		}
		if got != want {
			t.Errorf("%s: it is the turn of %q, want %q", peers, got, want)
		}
	}
}
