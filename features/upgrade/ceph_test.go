package upgrade

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/api/operation"
	"github.com/tripod-cluster/tripod/api/upkeepapi"
	"github.com/tripod-cluster/tripod/internal/records"
)

var errTooFewCopies = errors.New("too few copies")

// fakeCeph is connected, and has daemons only on the node "worker".
type fakeCeph struct {
	refusal error
	queries int
}

func (*fakeCeph) CheckUnused() (records.Version, error) {
	return records.Version{}, errors.New("it is connected")
}

func (*fakeCeph) RunsDaemons(node string) bool { return node == "worker" }

func (f *fakeCeph) Refusals(_ context.Context, nodes []string) map[string]error {
	if f.queries++; f.refusal == nil || !slices.Contains(nodes, "worker") {
		return nil
	}
	return map[string]error{"worker": f.refusal}
}

func newFakeClusterWithCeph(t *testing.T, p Plan) (*fakeClusterWithDatabase, *fakeCeph) {
	c, ceph := newFakeClusterWithDatabase(t, p), &fakeCeph{refusal: errTooFewCopies}
	c.coordinator.Ceph = ceph
	return c, ceph
}

func (c *fakeClusterWithDatabase) changePlan(change func(*Plan)) {
	p, err := c.coordinator.Plan()
	must(c.t, err)
	change(&p)
	must(c.t, c.coordinator.Records.Write(c.t.Context(), map[string]any{planKey: p.storedPlan()}))
}

func TestPreflight_ReportsCephsRefusal(t *testing.T) {
	c, _ := newFakeClusterWithCeph(t, Plan{Stage: Preflight})
	if got := c.runSteps(1); got.Open() || !strings.Contains(fmt.Sprint(got.Stopped), errTooFewCopies.Error()) || !strings.Contains(fmt.Sprint(got.Stopped), "--skip") {
		t.Errorf("got %+v, want a failed check with Ceph's reason and --skip", got)
	}
}

func TestDrain_WaitsForCeph(t *testing.T) {
	c, ceph := newFakeClusterWithCeph(t, Plan{Stage: Drain})
	if got := c.runSteps(2); c.evicted || c.node().Spec.Unschedulable || !strings.Contains(fmt.Sprint(got.Waits), errTooFewCopies.Error()) {
		t.Fatalf("got %+v and evicted=%t, want an untouched node and Ceph's reason", got, c.evicted)
	}
	ceph.refusal = nil
	if got := c.runSteps(4); got.Stage != Install || got.OrderFor(Node, "worker") == nil {
		t.Errorf("got %+v, want the installation after Ceph has recovered", got)
	}
}

func TestUpgradeTask_WaitsOnlyIfItStopsCeph(t *testing.T) {
	for name, tc := range map[string]struct {
		request  Request
		host     Host
		wantHeld bool
	}{
		"system":                     {Request{System: true}, Host{Role: Node, Name: "worker"}, true},
		"reboot of the node's peer":  {Request{To: "2", Reboot: true}, Host{Role: Peer, Name: "a"}, true},
		"reboot of another host":     {Request{To: "2", Reboot: true}, Host{Role: Peer, Name: "b"}, false},
		"only Tripod's own packages": {Request{To: "2"}, Host{Role: Node, Name: "worker"}, false},
	} {
		c, _ := newFakeClusterWithCeph(t, Plan{Stage: Install, Held: true})
		c.changePlan(func(p *Plan) { p.Request, p.Hosts = tc.request, []Host{tc.host} })
		if got := c.runSteps(2); (got.OrderFor(tc.host.Role, tc.host.Name) == nil) != tc.wantHeld {
			t.Errorf("%s: got %+v, want held=%t", name, got, tc.wantHeld)
		}
	}
}

func TestResume_LeavesTheHoldToTheLeaderWithCeph(t *testing.T) {
	c, _ := newFakeClusterWithCeph(t, Plan{Stage: Install, Stopped: []string{pausedReason}})
	if got, err := c.coordinator.Command(t.Context(), "resume", nil); err != nil || !got.Runs() || !got.Held {
		t.Errorf("got %+v and %v, want a running plan that is held", got, err)
	}
}

func TestAskCeph_ReusesARecentAnswer(t *testing.T) {
	c, ceph := newFakeClusterWithCeph(t, Plan{Stage: Install, Held: true})
	var state stageState
	for range 3 {
		_, err := c.coordinator.reconcileStep(t.Context(), &state)
		must(t, err)
	}
	if ceph.queries != 1 {
		t.Errorf("got %d queries, want 1", ceph.queries)
	}
}

func TestReboot_FinishesWhileTheHostsDaemonsAreDown(t *testing.T) {
	c, ceph := newFakeClusterWithCeph(t, Plan{Stage: Reboot})
	c.healthProblemByPeer["a"] = "does not answer"
	p := c.runSteps(2)
	if p.Held || ceph.queries > 0 {
		t.Errorf("got %+v and %d queries during the reboot, want no hold and no query", p, ceph.queries)
	}
	delete(c.healthProblemByPeer, "a")
	must(t, c.coordinator.StoreReport(t.Context(), p.Hosts[0], upkeepapi.Report{Order: p.taskID()}))
	if got := c.runSteps(1); got.Stage != Settle {
		t.Errorf("got %+v, want the stage %s although Ceph refuses", got, Settle)
	}
}

func TestNext_NextHostNeedsItsOwnCurrentAnswer(t *testing.T) {
	first, second := Host{Role: Node, Name: "a"}, Host{Role: Node, Name: "b"}
	p := Plan{ID: "id", Request: Request{System: true}, Stage: Settle, Hosts: []Host{first, second}}
	s := Observation{
		Reports: map[string]upkeepapi.Report{first.String(): {}, second.String(): {}}, Well: time.Minute,
		mustAskCeph: true, ceph: cephAnswer{host: first.String(), runsDaemons: true}, Waited: operation.CephDetectionTime - time.Second,
	}
	if p, _ = Next(p, s); p.Stage != Settle {
		t.Fatalf("got %+v, want time for Ceph to detect the first host's state", p)
	}
	s.Waited = operation.CephDetectionTime
	if p, _ = Next(p, s); p.At != 1 || !p.Held {
		t.Fatalf("got %+v, want the second host held until Ceph has answered", p)
	}
	s.ceph.host = second.String()
	if p, _ = Next(p, s); p.OrderFor(Node, second.Name) == nil {
		t.Errorf("got %+v, want a task for the second host", p)
	}
}

func TestRollback_ProceedsIfCephDoesNotAnswer(t *testing.T) {
	for _, tc := range []struct {
		back     bool
		refusal  error
		wantHeld bool
	}{{true, operation.ErrNoCephAnswer, false}, {true, errTooFewCopies, true}, {false, operation.ErrNoCephAnswer, true}} {
		c, ceph := newFakeClusterWithCeph(t, Plan{Stage: Install, Held: true})
		ceph.refusal = tc.refusal
		c.changePlan(func(p *Plan) {
			p.Request, p.Back, p.Hosts = Request{System: true}, tc.back, []Host{{Role: Node, Name: "worker"}}
		})
		if got := c.runSteps(2); (got.OrderFor(Node, "worker") == nil) != tc.wantHeld {
			t.Errorf("%+v: got %+v", tc, got)
		}
	}
}
