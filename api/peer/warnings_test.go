package peer

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
)

func TestWarnings_CodeHostAndSubject(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*Status)
		want   []string
	}{
		"healthy":           {func(*Status) {}, nil},
		"joining":           {func(s *Status) { *s = Status{Name: "a", NodesError: "not ready"} }, []string{"peer-not-serving/a/"}},
		"starting":          {func(s *Status) { s.Ready, s.Starting, s.Leader, s.Peers[0].Reachable = false, true, "", false }, []string{"peer-starting/a/"}},
		"no quorum":         {func(s *Status) { s.Leader, s.Peers[0].Reachable = "", false }, []string{"quorum-lost//", "peer-unreachable/b/"}},
		"busy peer":         {func(s *Status) { s.Peers[0].Reachable, s.Peers[0].Busy = false, true }, []string{"status-incomplete/b/"}},
		"full disk":         {func(s *Status) { s.Peers[0].DiskFull, s.Peers[0].Lag = true, 2*maxLag }, []string{"peer-disk-full/b/"}},
		"node down":         {func(s *Status) { s.Nodes[0].Ready = "Unknown" }, []string{"node-not-ready/n/"}},
		"node switched off": {func(s *Status) { s.Nodes[0] = NodeStatus{SwitchedOff: true, Unreachable: "timeout"} }, nil},
		"pressure":          {func(s *Status) { s.Nodes[0].Short = map[string]string{"DiskPressure": ""} }, []string{"node-pressure/n/DiskPressure"}},
		"failing task":      {func(s *Status) { s.Duties = []DutyStatus{{Name: "scheduler"}} }, []string{"leader-task-failing/a/scheduler"}},
		"split brain":       {func(s *Status) { s.Rivals = []ConflictingCluster{{ClusterID: "1f"}} }, []string{"split-brain//1f"}},
	} {
		s := Status{
			Name: "a", Ready: true, Leader: "b", Authorities: AuthoritiesStatus{RecoveryKeys: 1},
			Peers: []PeerStatus{{Name: "b", Voter: true, Reachable: true}}, Nodes: []NodeStatus{{Name: "n", Ready: "True"}},
		}
		c.change(&s)
		var got []string
		for _, w := range append(s.BasicWarnings(), s.DetailedWarnings(time.Now())...) {
			got = append(got, fmt.Sprintf("%s/%s/%s", w.Code, w.Host, w.Subject))
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

func TestPeerWarnings_UseTheIDWhileTheNameIsUnknown(t *testing.T) {
	got := PeerStatus{ID: "1f", Address: "192.0.2.12"}.warnings()
	if want := "peer 1f (192.0.2.12) does not answer"; len(got) != 1 || !strings.HasPrefix(got[0].Message, want) {
		t.Errorf("got %+v, want one warning that begins with %q", got, want)
	}
}
