package hardening

import (
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/kubernetes/fake"

	"github.com/tripod-cluster/tripod/api/operation"
	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/api/security"
	"github.com/tripod-cluster/tripod/controlplane/operations"
	"github.com/tripod-cluster/tripod/features/security/securityapi"
	"github.com/tripod-cluster/tripod/internal/hostapi"
	"github.com/tripod-cluster/tripod/internal/kube/podtable"
	"github.com/tripod-cluster/tripod/internal/records"
	"github.com/tripod-cluster/tripod/raftfsm"
	"github.com/tripod-cluster/tripod/store"
)

var standard, cis = security.Settings{Profile: security.Standard}, security.Settings{Profile: security.CIS}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// fakeCluster has peers named a, b, c and so on, which share one store. The peer a is the leader.
type fakeCluster struct {
	t         *testing.T
	records   records.Store
	peers     []raftfsm.PeerStatus
	managers  []*Manager
	nodes     []*corev1.Node
	kube      kubernetes.Interface
	pods      []*podtable.Row
	manifests []*unstructured.Unstructured
}

func newFakeCluster(t *testing.T, size int) *fakeCluster {
	s := store.New(store.Options{})
	c := &fakeCluster{t: t, records: records.Store{Local: s, Proposer: store.NewLocal(s)}, managers: make([]*Manager, size)}
	c.kube = fake.NewClientset()
	for i := range size {
		member := raftfsm.Member{ID: raftfsm.PeerID(i + 1), Name: string(rune('a' + i)), Voter: true}
		c.peers = append(c.peers, raftfsm.PeerStatus{Member: member, Reachable: true, Version: "new"})
		c.start(i, t.TempDir(), peer.PhaseMember)
	}
	return c
}

func (c *fakeCluster) ClusterID() uint64 { return 1 }

func (c *fakeCluster) Members() (members []raftfsm.Member) {
	for _, p := range c.peers {
		members = append(members, p.Member)
	}
	return members
}

func (c *fakeCluster) Status(context.Context) raftfsm.Status {
	return raftfsm.Status{Leader: 1, Peers: c.peers}
}

// start simulates a new process of peer i, up to its first report.
func (c *fakeCluster) start(i int, stateDir string, phase peer.Phase) {
	member := c.peers[i].Member
	m, err := Open(stateDir, peer.Identity{ID: member.ID.String(), Name: member.Name, First: i == 0, Phase: phase}, slog.New(slog.DiscardHandler))
	must(c.t, err)
	m.Connect(Dependencies{
		Version: "new", Records: c.records, Raft: c, Ready: func() bool { return true },
		Kube: func() (kubernetes.Interface, []*corev1.Node, []*podtable.Row, error) {
			return c.kube, c.nodes, c.pods, nil
		},
		CheckNextStart:     func() error { return nil },
		ApplicationObjects: func(context.Context) ([]*unstructured.Unstructured, error) { return c.manifests, nil },
		PrepareAPI:         func(context.Context, bool) error { return nil },
		HasRecoveryKey:     func() bool { return true },
		Operations:         &operations.Registry{Self: member.Name, Records: c.records, Raft: c, Sources: map[operation.Kind]operations.Source{operation.Hardening: m.Unfinished}},
	})
	must(c.t, m.Settle(c.t.Context()))
	_, err = m.rollout().Reconcile(c.t.Context())
	must(c.t, err)
	c.managers[i] = m
}

func (c *fakeCluster) restarts(i int) bool {
	outcome, _ := c.managers[i].rollout().Reconcile(c.t.Context()) // The lock refuses a restart with an error.
	return outcome == operations.RestartNow
}

func (c *fakeCluster) harden(q securityapi.HardenRequest) securityapi.HardenResult {
	r, err := c.managers[0].harden(c.t.Context(), q)
	must(c.t, err)
	return r
}

// failPrepareAPI makes either the dry run or the real creation of the API objects fail.
func (c *fakeCluster) failPrepareAPI(inDryRun bool, message string) {
	c.managers[0].deps.PrepareAPI = func(_ context.Context, dryRun bool) error {
		if dryRun == inDryRun {
			return errors.New(message)
		}
		return nil
	}
}

func (c *fakeCluster) recordForNodes() security.Record {
	w := httptest.NewRecorder()
	hostapi.NewMux(hostapi.PeerAPI, c.managers[0].Routes()).ServeHTTP(w, httptest.NewRequest(http.MethodGet, security.Path, nil))
	r, err := security.Decode(w.Body.Bytes())
	must(c.t, err)
	return r
}

func reportingNode(t *testing.T, name string, ready corev1.ConditionStatus, r security.NodeReport) *corev1.Node {
	b, err := json.Marshal(r)
	must(t, err)
	return &corev1.Node{
		ObjectMeta: metav1.ObjectMeta{Name: name, Annotations: map[string]string{security.NodeAnnotation: string(b)}},
		Status:     corev1.NodeStatus{Conditions: []corev1.NodeCondition{{Type: corev1.NodeReady, Status: ready}}},
	}
}

func TestSettle_StoreIsAuthoritativeExceptAtInit(t *testing.T) {
	const cisFile = `{"format":1,"profile":"cis"}`
	for name, tc := range map[string]struct {
		phase        peer.Phase
		file         string
		stored, want security.Settings
	}{
		"init":                          {phase: peer.PhaseInit, file: cisFile, want: cis},
		"init by an earlier release":    {phase: peer.PhaseInit},
		"repeated init":                 {phase: peer.PhaseInit, file: cisFile, stored: standard, want: standard},
		"upgrade":                       {phase: peer.PhaseMember},
		"join":                          {phase: peer.PhaseJoining, stored: cis, want: cis},
		"restore on a new host":         {phase: peer.PhaseMember, stored: cis, want: cis},
		"restore from before hardening": {phase: peer.PhaseMember, file: cisFile},
		"damaged copy":                  {phase: peer.PhaseMember, file: "{", stored: cis, want: cis},
	} {
		t.Run(name, func(t *testing.T) {
			c, dir := newFakeCluster(t, 1), t.TempDir()
			if tc.stored.Hardened() {
				c.harden(securityapi.HardenRequest{Profile: tc.stored.Profile})
			}
			if tc.file != "" {
				must(t, os.WriteFile(filepath.Join(dir, security.FileName), []byte(tc.file), 0o600))
			}
			c.start(0, dir, tc.phase)
			saved, err := security.Load(dir)
			must(t, err)
			if active, served := c.managers[0].Active(), c.recordForNodes().Settings; active != tc.want || saved != tc.want || served != tc.want {
				t.Errorf("got active %q, saved %q, served %q; want %q", active, saved, served, tc.want)
			}
		})
	}
}

func TestSettle_RefusesLaterFormat(t *testing.T) {
	c := newFakeCluster(t, 1)
	must(t, c.records.Write(t.Context(), map[string]any{security.Key: security.Record{Format: security.Format + 1, Settings: cis}}))
	if err := c.managers[0].Settle(t.Context()); err == nil || !strings.Contains(err.Error(), "upgrade this host") {
		t.Errorf("got %v, want the advice to upgrade", err)
	}
}

func TestRollout_RestartsOnePeerAtATimeAndLeaderLast(t *testing.T) {
	for size, order := range map[int][]int{1: {0}, 2: {1, 0}, 3: {1, 2, 0}, 5: {1, 2, 3, 4, 0}} {
		c := newFakeCluster(t, size)
		c.harden(securityapi.HardenRequest{})
		for _, next := range order {
			for i := range size {
				if got := c.restarts(i); got != (i == next) {
					t.Fatalf("%d peers, turn of peer %d: peer %d restarts: got %t, want %t", size, next, i, got, !got)
				}
			}
			if !c.recordForNodes().PeersPending {
				t.Errorf("%d peers: nodes may restart before peer %d is back", size, next)
			}
			c.start(next, t.TempDir(), peer.PhaseMember)
		}
		if got := c.recordForNodes(); got != security.NewRecord(standard) {
			t.Errorf("%d peers: got %#v, want a finished rollout", size, got)
		}
	}
}

func TestRollout_KeepsQuorum(t *testing.T) {
	c := newFakeCluster(t, 3)
	c.harden(securityapi.HardenRequest{})
	c.peers[2].Reachable = false
	if c.restarts(0) || c.restarts(1) {
		t.Error("a peer restarts while another of three is down")
	}
}

func TestRollout_ContinuesWhenLockHolderIsRemoved(t *testing.T) {
	c := newFakeCluster(t, 4)
	c.harden(securityapi.HardenRequest{})
	if !c.restarts(3) || c.restarts(1) {
		t.Fatal("peer d does not hold the restart lock")
	}
	if c.peers = c.peers[:3]; !c.restarts(1) {
		t.Error("the removed peer still blocks the rollout")
	}
}

func TestStatus_NamesPendingHostsWithReasons(t *testing.T) {
	c := newFakeCluster(t, 2)
	c.nodes = []*corev1.Node{
		reportingNode(t, "done", corev1.ConditionTrue, security.NodeReport{Settings: standard}),
		reportingNode(t, "stuck", corev1.ConditionTrue, security.NodeReport{Problem: "disk full"}),
		reportingNode(t, "off", corev1.ConditionUnknown, security.NodeReport{}),
	}
	c.harden(securityapi.HardenRequest{})
	c.managers[1].deps.CheckNextStart = func() error { return errors.New("bad key") }
	if c.restarts(1) {
		t.Error("a peer with an invalid configuration restarts")
	}
	got, err := c.managers[0].Status()
	must(t, err)
	if want := []string{"peer a", "peer b (bad key)", "node stuck (disk full)"}; !slices.Equal(got.Pending, want) || !slices.Equal(got.OfflineNodes, []string{"off"}) {
		t.Errorf("got %+v, want %q pending and one offline node", got, want)
	}
	if want := []string{"node stuck (disk full)", "peer b (bad key)"}; !slices.Equal(got.Blocked, want) {
		t.Errorf("got %q blocked, want %q", got.Blocked, want)
	}
}

func TestHarden_PreflightFailureChangesNothing(t *testing.T) {
	for want, arrange := range map[string]func(*fakeCluster){
		"peer b is down":           func(c *fakeCluster) { c.peers[1].Reachable = false },
		"peer c is still starting": func(c *fakeCluster) { c.peers[2].Version = "rolled back" },
		"denied by a policy":       func(c *fakeCluster) { c.failPrepareAPI(true, "denied by a policy") },
		"the store is full":        func(c *fakeCluster) { c.failPrepareAPI(false, "the store is full") },
		"node old is":              func(c *fakeCluster) { c.nodes = []*corev1.Node{{ObjectMeta: metav1.ObjectMeta{Name: "old"}}} },
		"node n could not start pods after hardening: no bridge support": func(c *fakeCluster) {
			c.nodes = []*corev1.Node{reportingNode(t, "n", corev1.ConditionTrue, security.NodeReport{HardeningBlocker: "no bridge support"})}
		},
	} {
		c := newFakeCluster(t, 3)
		arrange(c)
		if _, err := c.managers[0].harden(t.Context(), securityapi.HardenRequest{}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want an error with %q", err, want)
		}
		if got := c.recordForNodes(); got.Hardened() {
			t.Errorf("%s: got %s, want the legacy profile", want, got)
		}
	}
}

func TestHarden_KeepsOmittedSettings(t *testing.T) {
	c := newFakeCluster(t, 1)
	if r := c.harden(securityapi.HardenRequest{DryRun: true}); !r.Changed || c.recordForNodes().Hardened() {
		t.Errorf("dry run: got %+v, want a change that is not stored", r)
	}
	c.harden(securityapi.HardenRequest{Profile: security.CIS})
	for _, q := range []securityapi.HardenRequest{{}, {TLSMinVersion: "1.2", PodEncryption: "none"}} {
		if r := c.harden(q); r.Changed || r.Settings != cis {
			t.Errorf("%+v: got %+v, want no change", q, r)
		}
	}
}

func TestHarden_WarnsWithoutRecoveryKey(t *testing.T) {
	for _, hasKey := range []bool{false, true} {
		c := newFakeCluster(t, 3)
		c.managers[0].deps.HasRecoveryKey = func() bool { return hasKey }
		got := strings.Join(c.harden(securityapi.HardenRequest{DryRun: true}).Warnings, "; ")
		if strings.Contains(got, "controld recovery-key") == hasKey {
			t.Errorf("recovery key %t: got the warnings %q, want a warning only without a key", hasKey, got)
		}
	}
}

func TestHarden_NamesWorkloadsThatCISProfileRejects(t *testing.T) {
	c := newFakeCluster(t, 1)
	exporter := &appsv1.Deployment{ObjectMeta: metav1.ObjectMeta{Namespace: "shop", Name: "exporter"}}
	exporter.Spec.Template.Spec = corev1.PodSpec{HostPID: true, Containers: []corev1.Container{{Name: "c"}}}
	c.kube = fake.NewClientset(exporter, &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: "shop"}})
	got := c.harden(securityapi.HardenRequest{Profile: security.CIS}).Affected
	if len(got) != 1 || got[0].Name != exporter.Name || got[0].Control != "pod-security" {
		t.Errorf("got %+v, want one pod-security entry for the Deployment", got)
	}
}

func TestHarden_FailedWriteNamesAdminBinding(t *testing.T) {
	c := newFakeCluster(t, 1)
	c.managers[0].deps.PrepareAPI = func(ctx context.Context, _ bool) error {
		return c.records.Write(ctx, map[string]any{security.Key: security.NewRecord(cis)})
	}
	_, err := c.managers[0].harden(t.Context(), securityapi.HardenRequest{})
	if !errors.Is(err, records.ErrChanged) || !strings.Contains(err.Error(), "delete clusterrolebinding tripod:admins") {
		t.Errorf("got %v, want a conflict and the command that removes the binding", err)
	}
}

func TestUnfinished_NoneWhileTheStoreOpens(t *testing.T) {
	m := newFakeCluster(t, 1).managers[0]
	m.settled.Store(false)
	m.active.Store(&standard) // The local copy is ahead of the replica.
	if got, err := m.Unfinished(t.Context()); err != nil || len(got) != 0 {
		t.Errorf("got %v, %v, want no operation", got, err)
	}
}
