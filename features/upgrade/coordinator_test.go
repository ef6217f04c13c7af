package upgrade

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"net/http"
	"slices"
	"strings"
	"testing"

	v1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/kubernetes/fake"
	"k8s.io/client-go/kubernetes/scheme"
	corev1 "k8s.io/client-go/kubernetes/typed/core/v1"
	"k8s.io/client-go/rest"
	restfake "k8s.io/client-go/rest/fake"

	"github.com/tripod-cluster/tripod/api/operation"
	"github.com/tripod-cluster/tripod/api/upkeepapi"
	"github.com/tripod-cluster/tripod/controlplane/operations"
	"github.com/tripod-cluster/tripod/features/supply"
	"github.com/tripod-cluster/tripod/internal/records"
	"github.com/tripod-cluster/tripod/store"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// fakeClusterWithDatabase has the peers a and b, and the node "worker" on the host of a. The node runs a database primary whose
// operator keeps a disruption budget at zero, and allows the eviction once the node is cordoned.
type fakeClusterWithDatabase struct {
	*fake.Clientset
	t                   *testing.T
	coordinator         *Coordinator
	healthProblemByPeer map[string]string // health problems by peer name
	cachedNode          *v1.Node          // what the cache shows instead of the node, if set
	evicted             bool
}

func newFakeClusterWithDatabase(t *testing.T, p Plan) *fakeClusterWithDatabase {
	labels := map[string]string{"role": "primary"}
	c := &fakeClusterWithDatabase{t: t, healthProblemByPeer: map[string]string{}, Clientset: fake.NewClientset(
		&v1.Node{ObjectMeta: metav1.ObjectMeta{Name: "worker"}, Status: v1.NodeStatus{Addresses: []v1.NodeAddress{{Address: "a"}},
			Conditions: []v1.NodeCondition{{Type: v1.NodeReady, Status: v1.ConditionTrue}}}},
		&v1.Pod{ObjectMeta: metav1.ObjectMeta{Namespace: "db", Name: "pg-1", Labels: labels, OwnerReferences: []metav1.OwnerReference{{Kind: "Cluster", Controller: new(true)}}},
			Spec: v1.PodSpec{NodeName: "worker"}},
		&policyv1.PodDisruptionBudget{ObjectMeta: metav1.ObjectMeta{Namespace: "db", Name: "pg-primary"}, Spec: policyv1.PodDisruptionBudgetSpec{Selector: &metav1.LabelSelector{MatchLabels: labels}}})}
	s := store.New(store.Options{})
	c.coordinator = &Coordinator{Records: records.Store{Local: s, Proposer: store.NewLocal(s)}, Supply: &supply.Replicator{}, Cluster: c, Log: slog.New(slog.DiscardHandler)}
	c.coordinator.Supply.Records = c.coordinator.Records
	p.ID, p.Request, p.Hosts = "id", Request{System: true, Drain: true}, []Host{{Role: Node, Name: "worker", Before: upkeepapi.Versions{"libc": "1"}}}
	must(t, c.coordinator.Records.Write(t.Context(), map[string]any{planKey: p.storedPlan()}))
	return c
}

func (c *fakeClusterWithDatabase) ID() uint64                                      { return 0 }
func (c *fakeClusterWithDatabase) Metrics(context.Context, string) (string, error) { return "", nil }
func (c *fakeClusterWithDatabase) Snapshot() (string, error)                       { return "taken", nil }

func (c *fakeClusterWithDatabase) Peers(context.Context) (peers []Member) {
	for _, name := range []string{"a", "b"} {
		peers = append(peers, Member{Host: Host{Role: Peer, Name: name}, Addresses: []string{name}, Unwell: c.healthProblemByPeer[name]})
	}
	return peers
}

func (c *fakeClusterWithDatabase) Kube() (kubernetes.Interface, []*v1.Node, []*v1.Pod, error) {
	node := c.cachedNode
	if node == nil {
		node = c.node()
	}
	var pods []*v1.Pod
	if pod, err := c.CoreV1().Pods("db").Get(c.t.Context(), "pg-1", metav1.GetOptions{}); err == nil {
		pods = append(pods, pod)
	}
	return c, []*v1.Node{node}, pods, nil
}

type coreClientWithEvictions struct {
	corev1.CoreV1Interface
	cluster *fakeClusterWithDatabase
}

func (c *fakeClusterWithDatabase) CoreV1() corev1.CoreV1Interface {
	return coreClientWithEvictions{c.Clientset.CoreV1(), c}
}

func (c coreClientWithEvictions) RESTClient() rest.Interface {
	return &restfake.RESTClient{NegotiatedSerializer: scheme.Codecs.WithoutConversion(), GroupVersion: v1.SchemeGroupVersion,
		Client: restfake.CreateHTTPClient(func(r *http.Request) (*http.Response, error) {
			resp := &http.Response{StatusCode: http.StatusTooManyRequests, Body: io.NopCloser(strings.NewReader(""))}
			if !c.cluster.node().Spec.Unschedulable {
				return resp, nil
			}
			resp.StatusCode, c.cluster.evicted = http.StatusCreated, true
			return resp, c.Pods("db").Delete(r.Context(), "pg-1", metav1.DeleteOptions{})
		})}
}

func (c *fakeClusterWithDatabase) node() *v1.Node {
	n, err := c.CoreV1().Nodes().Get(c.t.Context(), "worker", metav1.GetOptions{})
	must(c.t, err)
	return n
}

// updateNodeAsAdmin changes the node as an administrator.
func (c *fakeClusterWithDatabase) updateNodeAsAdmin(change func(*v1.Node)) {
	n := c.node()
	change(n)
	_, err := c.CoreV1().Nodes().Update(c.t.Context(), n, metav1.UpdateOptions{FieldManager: "kubectl"})
	must(c.t, err)
}

// runSteps runs each step on a new leader, with no in-memory state. The node reports only the result of the preflight
// check.
func (c *fakeClusterWithDatabase) runSteps(n int) Progress {
	for range n {
		p, err := c.coordinator.Plan()
		must(c.t, err)
		if p.Stage == Preflight {
			must(c.t, c.coordinator.StoreReport(c.t.Context(), p.Hosts[0], upkeepapi.Report{Installed: upkeepapi.Versions{}, Order: p.taskID(), Before: p.Hosts[0].Before}))
		}
		_, err = c.coordinator.reconcileStep(c.t.Context(), &stageState{})
		must(c.t, err)
	}
	p, err := c.coordinator.Progress("id")
	must(c.t, err)
	return p
}

// cancelUpgrade stops the plan, as a failure would, and cancels it.
func (c *fakeClusterWithDatabase) cancelUpgrade() {
	p, err := c.coordinator.Plan()
	must(c.t, err)
	p.Stopped = []string{"it failed"}
	must(c.t, c.coordinator.Records.Write(c.t.Context(), map[string]any{planKey: mustApplyCommand(c.t, p, "cancel").storedPlan()}))
	c.runSteps(1)
}

func TestDrain_EvictsOperatorManagedDatabase(t *testing.T) {
	c := newFakeClusterWithDatabase(t, Plan{Stage: Preflight})
	p := c.runSteps(5)
	if !p.Runs() || p.Stage != Install || !c.evicted || !c.node().Spec.Unschedulable {
		t.Errorf("got %+v, evicted %t, cordoned %t; want the node cordoned, drained and installing", p, c.evicted, c.node().Spec.Unschedulable)
	}
	if !slices.EqualFunc(p.Notes, []string{"budget db/pg-primary"}, strings.Contains) {
		t.Errorf("got the notes %q, want a warning about the budget", p.Notes)
	}
}

func TestPreflight_NoDrainWhileObjectsAreRefused(t *testing.T) {
	c := newFakeClusterWithDatabase(t, Plan{Stage: Preflight})
	c.coordinator.CheckSpace = func() error { return errors.New("the store is nearly full") }
	if got := c.runSteps(4); c.evicted || !strings.Contains(strings.Join(got.Stopped, " "), "the store is nearly full") {
		t.Errorf("got %+v and evicted=%t, want a failed check with the reason", got, c.evicted)
	}
}

func TestCordon_IsLiftedOnlyIfTheUpgradeSetIt(t *testing.T) {
	cordon := func(n *v1.Node) { n.Spec.Unschedulable = true }
	releasedTaint := func(n *v1.Node) {
		n.Spec.Taints = []v1.Taint{{Key: TaintKey, Effect: v1.TaintEffectNoSchedule, TimeAdded: new(metav1.Now())}}
	}
	for name, tc := range map[string]struct {
		before, during []func(*v1.Node)
		staleCache     bool
		wantCordoned   bool
	}{
		"cordoned by the upgrade":           {},
		"cache has not seen the cordon":     {staleCache: true},
		"cordoned before":                   {before: []func(*v1.Node){cordon}, wantCordoned: true},
		"uncordoned and cordoned meanwhile": {during: []func(*v1.Node){func(n *v1.Node) { n.Spec.Unschedulable = false }, cordon}, wantCordoned: true},
		"annotation removed meanwhile":      {during: []func(*v1.Node){func(n *v1.Node) { n.Annotations = nil }}, wantCordoned: true},
		"a taint without the annotation":    {before: []func(*v1.Node){releasedTaint}},
		"the same, and cordoned before":     {before: []func(*v1.Node){releasedTaint, cordon}, wantCordoned: true},
	} {
		t.Run(name, func(t *testing.T) {
			c := newFakeClusterWithDatabase(t, Plan{Stage: Drain})
			for _, change := range tc.before {
				c.updateNodeAsAdmin(change)
			}
			if tc.staleCache {
				c.cachedNode = c.node()
			}
			if c.runSteps(3); !c.node().Spec.Unschedulable {
				t.Error("the node is schedulable during its turn, want it cordoned")
			}
			for _, change := range tc.during {
				c.updateNodeAsAdmin(change)
			}
			c.cancelUpgrade()
			if n := c.node(); n.Spec.Unschedulable != tc.wantCordoned || len(n.Spec.Taints)+len(n.Annotations) > 0 {
				t.Errorf("got %+v with the annotations %v, want cordoned %t and no marks", n.Spec, n.Annotations, tc.wantCordoned)
			}
		})
	}
}

func TestDrain_WaitsWhileAnotherPeerIsDown(t *testing.T) {
	c := newFakeClusterWithDatabase(t, Plan{Stage: Drain})
	c.healthProblemByPeer["b"] = "does not answer"
	if p := c.runSteps(3); p.Stage != Drain || hasUpgradeTaintOrCordon(c.node()) || c.evicted || !slices.EqualFunc(p.Waits, []string{"peer b does not answer"}, strings.Contains) {
		t.Errorf("got %+v and the node %+v, want it untouched and waiting for peer b", p, c.node().Spec)
	}
	c.healthProblemByPeer = map[string]string{"a": "does not answer"} // the node's own host
	if p := c.runSteps(3); p.OrderFor(Node, "worker") == nil {
		t.Errorf("got %+v, want an install task", p)
	}
}

type noQuorumProposer struct{ store.Proposer }

func (noQuorumProposer) ReadIndex(context.Context) error { return errors.New("no leader") }

func TestProgress_WithoutAQuorum(t *testing.T) {
	k := newFakeClusterWithDatabase(t, Plan{Stage: Install}).coordinator
	k.Supply.Records = k.Records
	k.Records.Proposer = noQuorumProposer{k.Records.Proposer}
	if p, err := k.CurrentProgress(t.Context(), ""); err == nil {
		t.Errorf("on a peer that has never caught up: got %+v, want an error", p)
	}
	_, err := k.Supply.Fresh(t.Context())
	must(t, err)
	if p, err := k.CurrentProgress(t.Context(), ""); !slices.EqualFunc(p.Waits, []string{"no quorum"}, strings.Contains) {
		t.Errorf("got %+v, %v, want it to say that there is no quorum", p, err)
	}
}

func TestProgress_NamesThePauseForAPowerOff(t *testing.T) {
	k := newFakeClusterWithDatabase(t, Plan{Stage: Install}).coordinator
	for _, paused := range []bool{true, false} {
		var powerOff []operation.Status
		if paused {
			powerOff = []operation.Status{{Kind: operation.Poweroff, State: operation.Running}}
		}
		k.Operations = &operations.Registry{Records: k.Records, Raft: twoHealthyPeers{}, Sources: map[operation.Kind]operations.Source{
			operation.Poweroff: func(context.Context) ([]operation.Status, error) { return powerOff, nil },
		}}
		if p, err := k.Progress(""); err != nil || slices.Contains(p.Waits, sitePowerWait) != paused {
			t.Errorf("got the reasons %q and error %v, want the power-off among them: %t", p.Waits, err, paused)
		}
	}
}

func TestUpgradeTask_IrreversibleOnlyForPeers(t *testing.T) {
	p := Plan{ID: "id", Stage: Install, OneWay: "the store format changes", Hosts: []Host{{Role: Peer, Name: "a"}, {Role: Node, Name: "a"}}}
	for at, want := range []bool{true, false} {
		p.At = at
		if o := p.OrderFor(p.Hosts[at].Role, "a"); o.OneWay != want {
			t.Errorf("%s: got OneWay %t, want %t", p.Hosts[at], o.OneWay, want)
		}
	}
}

func TestProgress_ShowsTheEndedRollbackAfterAPreflightCheck(t *testing.T) {
	k := newCoordinatorWithPackage(t, "Section: admin")
	rollback := Plan{ID: "id-back", Back: true, Stage: Done, At: 1, Hosts: []Host{{Peer, "a", upkeepapi.Versions{"controld": "1"}}}}
	must(t, k.Records.Write(t.Context(), map[string]any{planKey: rollback.storedPlan()}))
	for range 2 {
		check, err := k.Begin(t.Context(), Request{Check: true})
		must(t, err)
		check.Stage = Done
		must(t, k.Records.Write(t.Context(), map[string]any{planKey: check.storedPlan()}))
		if p, err := k.Progress(""); err != nil || p.ID != rollback.ID || !p.Back {
			t.Errorf("got %+v, %v, want the rollback", p, err)
		}
	}
}
