package upgrade

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/client-go/kubernetes"

	"github.com/tripod-cluster/tripod/api/operation"
	"github.com/tripod-cluster/tripod/api/upkeepapi"
	"github.com/tripod-cluster/tripod/controlplane/operations"
	"github.com/tripod-cluster/tripod/raftfsm"
)

type twoHealthyPeers struct{}

func (twoHealthyPeers) ClusterID() uint64 { return 0 }

func (twoHealthyPeers) Members() []raftfsm.Member {
	return []raftfsm.Member{{Name: "a", PeerAddr: "a:2380", Voter: true}, {Name: "b", PeerAddr: "b:2380", Voter: true}}
}

func (r twoHealthyPeers) Status(context.Context) (s raftfsm.Status) {
	for _, m := range r.Members() {
		s.Peers = append(s.Peers, raftfsm.PeerStatus{Member: m, Reachable: true})
	}
	return s
}

func TestRollback_TakesTurnsWithAnotherOperation(t *testing.T) {
	k, before := newFakeClusterWithDatabase(t, Plan{}).coordinator, upkeepapi.Versions{"libc": "1"}
	finished := Plan{ID: "id", Request: Request{System: true}, Stage: Done, At: 2, Hosts: []Host{{Peer, "b", before}, {Peer, "a", before}}}
	must(t, k.Records.Write(t.Context(), map[string]any{planKey: finished.storedPlan()}))
	restart := operations.Disruption{Kind: operation.Hardening, Peer: "b", How: operation.Restart, Step: "b"}
	hardening := []operation.Status{{Kind: operation.Hardening, State: operation.Running, Steps: []string{restart.Step}}}
	k.Operations = &operations.Registry{Records: k.Records, Raft: twoHealthyPeers{}, Sources: map[operation.Kind]operations.Source{
		operation.Upgrade:   k.Unfinished,
		operation.Hardening: func(context.Context) ([]operation.Status, error) { return hardening, nil },
	}}
	step := func() Progress {
		_, err := k.reconcileStep(t.Context(), &stageState{})
		must(t, err)
		p, err := k.Progress("")
		must(t, err)
		return p
	}
	must(t, k.Operations.Lock(t.Context(), restart))
	if p, err := k.Command(t.Context(), "back", nil); err != nil || !p.Held {
		t.Fatalf("got %+v, %v, want a rollback that is held", p, err)
	}
	if p := step(); !p.Held || !strings.Contains(fmt.Sprint(p.Waits), "security settings") {
		t.Fatalf("got %+v, want the rollback to wait for the hardening", p)
	}
	for _, command := range []string{"pause", "resume"} {
		_, err := k.Command(t.Context(), command, nil)
		must(t, err)
		if p := step(); p.Runs() != (command == "resume") || p.OrderFor(Peer, "a") != nil {
			t.Fatalf("got %+v, want %s to take effect without a task", p, command)
		}
	}
	hardening = nil
	for _, name := range []string{"a", "b"} {
		task := step().OrderFor(Peer, name)
		if task == nil {
			t.Fatalf("peer %s has no task", name)
		}
		must(t, k.StoreReport(t.Context(), Host{Role: Peer, Name: name}, upkeepapi.Report{Order: task.ID}))
		step()
		if err := k.Operations.Lock(t.Context(), restart); !strings.Contains(fmt.Sprint(err), "an upgrade has finished with peer "+name) {
			t.Fatalf("got %v, want the lock to be held until peer %s has settled", err, name)
		}
	}
	step()
	must(t, k.Operations.Lock(t.Context(), restart))
}

func TestReconcile_RecordsATaskThatLostTheLock(t *testing.T) {
	k := newFakeClusterWithDatabase(t, Plan{}).coordinator
	installing := Plan{ID: "id", Request: Request{System: true}, Stage: Install, Hosts: []Host{{Peer, "a", upkeepapi.Versions{"libc": "1"}}}}
	restart := operations.Disruption{Kind: operation.Hardening, Peer: "b", How: operation.Restart, Step: "b"}
	k.Operations = &operations.Registry{Records: k.Records, Raft: twoHealthyPeers{}, Sources: map[operation.Kind]operations.Source{
		operation.Upgrade: k.Unfinished,
		operation.Hardening: func(context.Context) ([]operation.Status, error) {
			return []operation.Status{{Kind: operation.Hardening, State: operation.Running, Steps: []string{restart.Step}}}, nil
		},
	}}
	must(t, k.Operations.Lock(t.Context(), restart))
	must(t, k.Records.Write(t.Context(), map[string]any{planKey: installing.storedPlan()}))
	_, err := k.reconcileStep(t.Context(), &stageState{})
	must(t, err)
	if p, err := k.Plan(); err != nil || !p.Held || p.Unreported != installing.taskID() {
		t.Errorf("got %+v and %v, want a held plan whose task is unreported", p, err)
	}
}

// The disruption lock covers only peers, but a host with Ceph's daemons must not stop beside another one either.
func TestResume_IsRefusedDuringAPowerOff(t *testing.T) {
	k := newFakeClusterWithDatabase(t, Plan{}).coordinator
	paused := Plan{ID: "id", Request: Request{System: true}, Stage: Install, Stopped: []string{"paused"}, Hosts: []Host{{Node, "worker", upkeepapi.Versions{"libc": "1"}}}}
	must(t, k.Records.Write(t.Context(), map[string]any{planKey: paused.storedPlan()}))
	powerOff := []operation.Status{{Kind: operation.PeerPower, State: operation.Running}}
	k.Operations = &operations.Registry{Records: k.Records, Raft: twoHealthyPeers{}, Sources: map[operation.Kind]operations.Source{
		operation.Upgrade:   k.Unfinished,
		operation.PeerPower: func(context.Context) ([]operation.Status, error) { return powerOff, nil },
	}}
	if _, err := k.Command(t.Context(), "resume", nil); !strings.Contains(fmt.Sprint(err), "is under way") {
		t.Errorf("got %v, want a refusal", err)
	}
	powerOff = nil
	if p, err := k.Command(t.Context(), "resume", nil); err != nil || !p.Runs() {
		t.Errorf("got %+v and %v after the power-off, want a running upgrade", p, err)
	}
}

func TestLock_WaitsForATaskThatOutlastsTheUpgrade(t *testing.T) {
	k, a := newFakeClusterWithDatabase(t, Plan{}).coordinator, Host{Role: Peer, Name: "a"}
	k.Operations = &operations.Registry{Records: k.Records, Raft: twoHealthyPeers{}, Sources: map[operation.Kind]operations.Source{operation.Upgrade: k.Unfinished}}
	installing := Plan{ID: "id", Stage: Install, Hosts: []Host{a}}
	timedOut, _ := Next(installing, Observation{Reports: map[string]upkeepapi.Report{a.String(): {}}, Waited: time.Hour})
	cancelled, err := Command(timedOut, "cancel")
	must(t, err)
	timedOutBesideObstacle, _ := Next(installing, Observation{Reports: map[string]upkeepapi.Report{a.String(): {}}, Peers: []string{"peer b is not ready"}, Waited: time.Hour})
	nodeOnA := Host{Role: Node, Name: "worker"}
	timedOutAsNode, _ := Next(Plan{ID: "id", Request: Request{System: true}, Stage: Install, Hosts: []Host{nodeOnA}},
		Observation{Reports: map[string]upkeepapi.Report{nodeOnA.String(): {}}, Waited: time.Hour})
	obstacle := Observation{Reports: map[string]upkeepapi.Report{a.String(): {}}, Peers: []string{"peer b is not ready"}}
	pauseDuringObstacle := func(p Plan) Plan {
		p, err := Command(p, "pause")
		must(t, err)
		if p, _ = Next(p, obstacle); !p.Paused() {
			t.Fatalf("got %+v, want a paused plan", p)
		}
		return p
	}
	withdrawn, _ := Next(installing, obstacle)
	withheld := installing
	withheld.Held = true
	timedOutWithheld, _ := Next(withheld, Observation{Reports: map[string]upkeepapi.Report{a.String(): {}}, Waited: time.Hour})
	stoppedWith := func(reason string) Plan {
		p := installing
		p.Stopped = []string{reason}
		return p
	}
	resume := func(p Plan) Plan {
		p, err := Command(p, "resume")
		must(t, err)
		return p
	}
	retried := resume(stoppedWith(timeoutMessage(Install)))
	drained := resume(Plan{ID: "id", Stage: Drain, Hosts: []Host{a}, Stopped: []string{timeoutMessage(Drain)}})
	drained.Stage, drained.Held = Install, true
	for name, tc := range map[string]struct {
		plan           Plan
		reported, peer string
		wantRefusal    bool
	}{
		"the task still runs":       {plan: timedOut, peer: "b", wantRefusal: true},
		"0.1.0~991 led":             {plan: stoppedWith(`the stage "install" has not ended within 20m0s`), peer: "b", wantRefusal: true},
		"0.1.0~2203 led":            {plan: stoppedWith(`the stage "install" did not finish within 20m0s`), peer: "b", wantRefusal: true},
		"paused before the retry":   {plan: pauseDuringObstacle(retried), peer: "b", wantRefusal: true},
		"only the drain timed out":  {plan: pauseDuringObstacle(drained), peer: "b"},
		"timed out before the task": {plan: timedOutWithheld, peer: "b"},
		"a peer was unhealthy":      {plan: timedOutBesideObstacle, peer: "b", wantRefusal: true},
		"the node has another name": {plan: timedOutAsNode, peer: "b", wantRefusal: true},
		"the same peer stops":       {plan: timedOut, peer: "a"},
		"the task has ended":        {plan: timedOut, peer: "b", reported: timedOut.taskID()},
		"the upgrade is cancelled":  {plan: cancelled, peer: "b"},
		"paused before the task":    {plan: pauseDuringObstacle(withheld), peer: "b"},
		"paused during the task":    {plan: pauseDuringObstacle(installing), peer: "b", wantRefusal: true},
		"paused after a withdrawal": {plan: pauseDuringObstacle(withdrawn), peer: "b", wantRefusal: true},
	} {
		must(t, k.Records.Write(t.Context(), map[string]any{planKey: tc.plan.storedPlan()}))
		must(t, k.StoreReport(t.Context(), a, upkeepapi.Report{Order: tc.reported}))
		_, err := k.Operations.PrepareLock(t.Context(), operations.Disruption{Kind: operation.PeerPower, Peer: tc.peer, How: operation.Restart}, map[string]any{})
		if (err != nil) != tc.wantRefusal || err != nil && !strings.Contains(err.Error(), "may still restart peer a") {
			t.Errorf("%s: got %v, want a refusal: %t", name, err, tc.wantRefusal)
		}
	}
}

func TestReconcile_ATimeoutAtTheLockNamesItsHolder(t *testing.T) {
	k := newFakeClusterWithDatabase(t, Plan{}).coordinator
	held := Plan{ID: "id", Request: Request{System: true}, Stage: Install, Held: true, Hosts: []Host{{Role: Peer, Name: "a"}}}
	restart := operations.Disruption{Kind: operation.Hardening, Peer: "b", How: operation.Restart, Step: "b"}
	k.Operations = &operations.Registry{Records: k.Records, Raft: twoHealthyPeers{}, Sources: map[operation.Kind]operations.Source{
		operation.Upgrade: k.Unfinished,
		operation.Hardening: func(context.Context) ([]operation.Status, error) {
			return []operation.Status{{Kind: operation.Hardening, State: operation.Running, Steps: []string{restart.Step}}}, nil
		},
	}}
	must(t, k.Operations.Lock(t.Context(), restart))
	must(t, k.Records.Write(t.Context(), map[string]any{planKey: held.storedPlan()}))
	var state stageState
	for range 2 {
		_, err := k.reconcileStep(t.Context(), &state)
		must(t, err)
		state.startedAt = state.startedAt.Add(-time.Hour)
	}
	p, err := k.Plan()
	if got := fmt.Sprint(p.Stopped); err != nil || !strings.Contains(got, "security settings") || strings.Contains(got, "has not reported") {
		t.Errorf("got %s and %v, want a stop that names the other operation, and not the host", got, err)
	}
}

type clusterWithoutCaches struct{ Cluster }

func (clusterWithoutCaches) Kube() (kubernetes.Interface, []*corev1.Node, []*corev1.Pod, error) {
	return nil, nil, nil, errors.New("the caches have not synced")
}

func TestUnfinished_GuardsEveryPeerWhileTheNodesAreUnknown(t *testing.T) {
	k := newFakeClusterWithDatabase(t, Plan{Stage: Install, Stopped: []string{pausedReason}, Unreported: "task"}).coordinator
	k.Cluster = clusterWithoutCaches{k.Cluster}
	got, err := k.Unfinished(t.Context())
	if err != nil || len(got) != 1 || !slices.Contains(got[0].MayRestart, "a") {
		t.Errorf("got %+v and %v, want that peer a may restart, because the node worker runs on its host", got, err)
	}
}
