package status

import (
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/raftfsm"
)

// The message names the affected hosts and the command that helps. A full disk on a single follower blocks nothing.
func TestStoreProblem_MessageIncludesNextStep(t *testing.T) {
	disk := func(name string, full bool) raftfsm.PeerStatus {
		return raftfsm.PeerStatus{Member: raftfsm.Member{Name: name, Voter: true}, DiskFull: full}
	}
	peers := []raftfsm.PeerStatus{disk("host1", false), disk("host2", true), disk("host3", true)}
	for _, s := range []struct {
		name   string
		status raftfsm.Status
		want   []string
	}{
		{"healthy", raftfsm.Status{}, nil},
		{"a follower's disk is full", raftfsm.Status{DiskFull: true, Peers: peers[:2]}, nil},
		{"the leader's disk is full", raftfsm.Status{DiskFull: true, IsLeader: true}, []string{"free disk space", "/state"}},
		{"both followers' disks are full", raftfsm.Status{NoRoom: true, Peers: peers}, []string{"free disk space", "on host2, host3"}},
		{"it returned without its log", raftfsm.Status{Behind: "its raft directory is empty"}, []string{"its raft directory is empty", "controld member remove", "controld join --reset", "controld recover"}},
		{"it was removed", raftfsm.Status{Removed: true, Behind: "x"}, []string{"controld reset"}},
	} {
		got := storeProblem(s.status, "/state")
		if (got == "") != (s.want == nil) {
			t.Errorf("%s: got %q, want %q", s.name, got, s.want)
		}
		for _, w := range s.want {
			if !strings.Contains(got, w) {
				t.Errorf("%s: got %q, want it to contain %q", s.name, got, w)
			}
		}
	}
}
