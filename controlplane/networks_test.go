package controlplane

import (
	"testing"

	"github.com/tripod-cluster/tripod/controlplane/peer"
	"github.com/tripod-cluster/tripod/networks"
)

func TestPeersTakeUpAFamilyOneAtATime(t *testing.T) {
	one, both := networks.Default(networks.IPv4), networks.Default(networks.IPv4, networks.IPv6)
	// Each letter is a peer: o serves the old CIDRs and n the new ones. Upper case means unreachable.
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
			t.Errorf("%s: got %q allowed to restart, want %q", peers, got, want)
		}
	}
}

func TestAPeerKnowsWhetherItWouldStartAgain(t *testing.T) {
	cfg := peer.Default()
	o := Options{Load: func() (peer.Config, error) { return cfg, nil }}
	if err := o.nextStart(); err != nil {
		t.Errorf("with the defaults: %v", err)
	}
	cfg.SchedulerConfig = t.TempDir() + "/gone.yaml"
	if o.nextStart() == nil {
		t.Error("got no error, want one for the missing scheduler configuration")
	}
}
