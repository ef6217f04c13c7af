package leader

import (
	"testing"

	"github.com/tripod-cluster/tripod/raftfsm"
)

func TestAllRun_NeedsTheVersionOfEveryMember(t *testing.T) {
	const own = "v1.37.3+tripod.0.3.0"
	current, old := raftfsm.Member{Version: own, Voter: true}, raftfsm.Member{Version: "v1.37.3+tripod.0.2.0", Voter: true}
	for name, test := range map[string]struct {
		members []raftfsm.Member
		want    bool
	}{
		"after an upgrade":                {members: []raftfsm.Member{current, current, current}, want: true},
		"during an upgrade":               {members: []raftfsm.Member{current, current, old}},
		"before this peer's announcement": {members: []raftfsm.Member{old, old, old}},
		"a learner without a version":     {members: []raftfsm.Member{current, {}}},
		"no known members":                {},
	} {
		if got := allRun(own, test.members); got != test.want {
			t.Errorf("%s: got %t, want %t", name, got, test.want)
		}
	}
}

func TestAllRun_TrustsAnUnstampedVersionOnlyOnASinglePeer(t *testing.T) {
	dev := raftfsm.Member{Version: "dev", Voter: true}
	if !allRun("dev", []raftfsm.Member{dev}) {
		t.Error("got false for a single peer, want true")
	}
	if allRun("dev", []raftfsm.Member{dev, dev}) {
		t.Error("got true for two builds of unknown commits, want false")
	}
}
