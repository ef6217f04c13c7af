package main

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/api/operation"
	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/cmd/internal/cli"
	"github.com/tripod-cluster/tripod/cmd/internal/inspect"
)

// During disaster recovery a peer may wait with an empty store. It must not advise creating a new recovery key, because
// the operator needs the existing one.
func TestStatus_NoRecoveryKeyHintWhileWaiting(t *testing.T) {
	st := peer.Status{Name: "host2", Waiting: "a leader: start the other peers", Cluster: peer.Cluster{VIP: "192.0.2.10"}}
	for ready, wantHint := range map[bool]bool{true: true, false: false} {
		st.Ready = ready
		var out strings.Builder
		if err := inspect.PrintStatus(&out, withWarnings(st)); err != nil {
			t.Fatal(err)
		}
		if strings.Contains(out.String(), "recovery key") != wantHint {
			t.Errorf("ready %t: got %s, want the recovery key hint only when ready", ready, out.String())
		}
		if first, _, _ := strings.Cut(out.String(), "\n"); !ready && !strings.HasSuffix(first, "start the other peers") {
			t.Errorf("got first line %s, want it to end with the reason for waiting", first)
		}
	}
}

func TestStatus_WarnsOfNodePressure(t *testing.T) {
	st := peer.Status{Ready: true, Leader: "host1", Nodes: []peer.NodeStatus{
		{Name: "a", Ready: "True", Reason: "KubeletReady"},
		{Name: "b", Ready: "True", Reason: "KubeletReady", Short: map[string]string{"DiskPressure": "1 MiB free"}},
	}}
	before := len(problemMessages(peer.Status{Ready: true, Leader: "host1"}))
	w := problemMessages(st)
	if len(w) != before+1 || !strings.Contains(inspect.StatusError(withWarnings(st)).Error(), "node b has DiskPressure (1 MiB free)") {
		t.Errorf("got %v, want one more warning, about DiskPressure on node b", w)
	}
	var out strings.Builder
	if err := inspect.PrintStatus(&out, withWarnings(st)); err != nil || !strings.Contains(out.String(), "KubeletReady, DiskPressure") {
		t.Errorf("got %s, %v, want DiskPressure among the reasons", out.String(), err)
	}
}

func TestStatus_WarnsOfUnreachableNode(t *testing.T) {
	st := peer.Status{Nodes: []peer.NodeStatus{{Name: "a", Ready: "True", Unreachable: "192.0.2.1:10250: i/o timeout"}}}
	if got := inspect.StatusError(withWarnings(st)).Error(); !strings.Contains(got, "no peer can reach node a (192.0.2.1:10250") {
		t.Errorf("got %s, want a warning about node a", got)
	}
}

func TestStatus_NotesEvenNumberOfVoters(t *testing.T) {
	st := peer.Status{Peers: []peer.PeerStatus{{Name: "learner"}}}
	for voters, want := range []bool{false, false, true, false, true} {
		var out strings.Builder
		if err := inspect.PrintStatus(&out, withWarnings(st)); err != nil || strings.Contains(out.String(), "odd number") != want {
			t.Errorf("%d voters: got %s, %v; want the note %t", voters, &out, err, want)
		}
		st.Peers = append(st.Peers, peer.PeerStatus{Voter: true})
	}
}

func TestStatus_ListsOperations(t *testing.T) {
	var out strings.Builder
	err := inspect.PrintStatus(&out, peer.Status{Operations: []peer.Operation{
		{Kind: operation.Upgrade, State: operation.Stopped, Progress: "1 of 3 steps are done", Cancel: "controld upgrade cancel"},
		{Kind: operation.CARotation, State: operation.Waiting, Progress: "node d remains"},
	}})
	const want = "operation: upgrade (stopped): 1 of 3 steps are done; to cancel it, run `controld upgrade cancel`\n" +
		"operation: ca-rotation (waiting): node d remains; it cannot be cancelled\n"
	if err != nil || !strings.Contains(out.String(), want) {
		t.Errorf("got %s, %v; want the lines\n%s", &out, err, want)
	}
}

// withWarnings adds the warnings that the daemon derives from the other fields.
func withWarnings(st peer.Status) peer.Status {
	st.Health = slices.Concat(st.Health, st.BasicWarnings(), st.DetailedWarnings(time.Now()))
	return st
}

func problemMessages(st peer.Status) []string {
	return health.Messages(health.Problems(withWarnings(st).Health))
}

func TestStatus_ExitCodeFollowsTheWarnings(t *testing.T) {
	st := peer.Status{Ready: true, Health: []health.Warning{health.New(health.EvenVoterCount, "", "advice")}}
	if err := inspect.StatusError(st); err != nil {
		t.Errorf("advice alone: got %v, want no error", err)
	}
	st.Health = append(st.Health, health.New(health.PeerDiskFull, "b", "the disk is full"))
	if err := inspect.StatusError(st); exitCode(err) != cli.ExitDegraded || !strings.HasPrefix(err.Error(), "the disk is full\n    peer-disk-full (critical)") {
		t.Errorf("got %v with exit code %d, want the full disk and %d", err, exitCode(err), cli.ExitDegraded)
	}
	st.Ready, st.Health = false, append(st.Health, health.New(health.PeerNotServing, "a", "not serving"))
	if err := inspect.StatusError(st); exitCode(err) != cli.ExitNotReady || !strings.HasPrefix(err.Error(), "not serving\n") {
		t.Errorf("got %v with exit code %d, want the reason first and %d", err, exitCode(err), cli.ExitNotReady)
	}
}

func TestStatus_NamesOnlyALeaderThatHoldsTheVirtualIP(t *testing.T) {
	for name, c := range map[string]struct {
		status peer.Status
		want   bool
	}{
		"ready follower":        {peer.Status{Ready: true}, true},
		"ready leader":          {peer.Status{Ready: true, Duties: []peer.DutyStatus{{Name: "virtual-address", Healthy: true}}}, true},
		"unready peer":          {peer.Status{}, false},
		"leader without a link": {peer.Status{Ready: true, Duties: []peer.DutyStatus{{Name: "virtual-address"}}}, false},
	} {
		c.status.Leader, c.status.Cluster.VIP = "host2", "192.0.2.10"
		var out strings.Builder
		if err := inspect.PrintStatus(&out, c.status); err != nil || strings.Contains(out.String(), "192.0.2.10 at host2") != c.want {
			t.Errorf("%s: got %s, %v; want the holder named: %t", name, out.String(), err, c.want)
		}
	}
}
