package peer

import (
	"context"
	"net/http/httptest"
	"slices"
	"testing"

	corev1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/api/networks"
	"github.com/tripod-cluster/tripod/api/nodefeed"
	"github.com/tripod-cluster/tripod/api/sitedns"
	"github.com/tripod-cluster/tripod/internal/hostapi"
	"github.com/tripod-cluster/tripod/internal/records"
	"github.com/tripod-cluster/tripod/store"
)

// newManager has a node "new" that follows the settings and refuses host entries, and a node "old" without the routes.
func newManager(t *testing.T) manager {
	local := store.New(store.Options{})
	var nodes []*corev1.Node
	targets := map[string]hostapi.Target{}
	m := manager{
		records: records.Store{Local: local, Proposer: store.NewLocal(local)},
		cidrs:   func() (networks.Networks, error) { return networks.Parse("10.244.0.0/16", "10.96.0.0/16") },
		nodes: &nodeClient{
			list:   func() ([]*corev1.Node, bool) { return nodes, true },
			target: func(n *corev1.Node) hostapi.Target { return targets[n.Name] },
		},
	}
	for name, handlers := range map[string][]hostapi.Handler{"old": nil, "new": {
		hostapi.Handle(sitedns.NodeStateRoute, func(ctx context.Context, _ hostapi.None) (sitedns.NodeState, error) {
			var sent nodefeed.Settings
			err := m.addNodeSettings(ctx, &sent)
			return sitedns.NodeState{Digest: sent.DNS.Digest()}, err
		}),
		hostapi.Handle(sitedns.NodeCheckRoute, func(_ context.Context, s sitedns.Settings) (result sitedns.CheckResult, _ error) {
			if len(s.Hosts) > 0 {
				result.Refusal = "refused"
			}
			return result, nil
		}),
	}} {
		server := httptest.NewServer(hostapi.NewMux(hostapi.KubeletAPI, handlers))
		t.Cleanup(server.Close)
		node := &corev1.Node{Status: corev1.NodeStatus{Conditions: []corev1.NodeCondition{{Type: corev1.NodeReady, Status: corev1.ConditionTrue}}}}
		node.Name = name
		nodes, targets[name] = append(nodes, node), hostapi.Endpoint{Client: server.Client(), URL: server.URL}
	}
	return m
}

var setUpstream = sitedns.Change{Set: sitedns.Settings{Upstreams: []string{"192.0.2.1"}}}

func TestChange_ReportsKubelets(t *testing.T) {
	m, want := newManager(t), []string{"node old " + errKubelet.Error()}
	if got := m.warnings(t.Context()); got != nil {
		t.Errorf("got %v without settings, want no warning", got)
	}
	if got, err := m.change(t.Context(), setUpstream); err != nil || !slices.Equal(got, want) {
		t.Errorf("got %q, %v, want %q", got, err, want)
	}
	if got := health.Messages(m.warnings(t.Context())); !slices.Equal(got, want) {
		t.Errorf("got the status %q, want %q", got, want)
	}
}

func TestChange_RefusalsAndDryRunsStoreNothing(t *testing.T) {
	m := newManager(t)
	for _, s := range []sitedns.Settings{{Upstreams: []string{"ns"}}, {Upstreams: []string{"10.96.0.10"}}, {Hosts: map[string][]string{"a": {"192.0.2.1"}}}} {
		if _, err := m.change(t.Context(), sitedns.Change{Set: s}); err == nil {
			t.Errorf("%v: got no error, want a refusal", s)
		}
	}
	if _, err := m.change(hostapi.ServingDryRun(t.Context()), setUpstream); err != nil {
		t.Fatal(err)
	}
	if got, version, err := m.read(); err != nil || version.Revision != 0 {
		t.Errorf("got %v, %v, want no record", got, err)
	}
}

func TestStatus_NamesReadyNodesThatDoNotAnswer(t *testing.T) {
	m := newManager(t)
	if _, err := m.change(t.Context(), setUpstream); err != nil {
		t.Fatal(err)
	}
	stopped, answering := httptest.NewServer(nil), m.nodes.target
	stopped.Close()
	m.nodes.target = func(n *corev1.Node) hostapi.Target {
		if n.Name == "new" {
			return hostapi.Endpoint{Client: stopped.Client(), URL: stopped.URL}
		}
		return answering(n)
	}
	if got, err := m.status(t.Context()); err != nil || !slices.Equal(got.Unanswered, []string{"new"}) {
		t.Errorf("got %+v, %v, want only the node new as unanswered", got, err)
	}
}
