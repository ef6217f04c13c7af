package reachability

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apiserver/pkg/authentication/user"
	"k8s.io/apiserver/pkg/endpoints/request"

	"github.com/tripod-cluster/tripod/api/peerapi"
	"github.com/tripod-cluster/tripod/controlplane/apiport"
)

// newTestMonitor returns a monitor of Ready nodes that opens no connection. The node n0 has the port 1, and answer gives
// the result of its probes. All other nodes are reachable.
func newTestMonitor(count int, answer func() error) (*Monitor, *atomic.Int64) {
	var nodes []*corev1.Node
	for i := range count {
		nodes = append(nodes, &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: fmt.Sprint("n", i)}, Status: corev1.NodeStatus{
			Addresses:       []corev1.NodeAddress{{Type: corev1.NodeInternalIP, Address: "192.0.2.1"}},
			DaemonEndpoints: corev1.NodeDaemonEndpoints{KubeletEndpoint: corev1.DaemonEndpoint{Port: int32(i + 1)}},
			Conditions:      []corev1.NodeCondition{{Type: corev1.NodeReady, Status: corev1.ConditionTrue}},
		}})
	}
	var probes atomic.Int64
	return &Monitor{nodes: func() []*corev1.Node { return nodes }, connect: func(_ context.Context, address string) error {
		if probes.Add(1); address == "192.0.2.1:1" {
			return answer()
		}
		return nil
	}, localIPs: func() map[string]bool { return nil }}, &probes
}

func noRoute() error { return syscall.EHOSTUNREACH }

func TestMonitor_FindsOneOf5000NodesAtBoundedRate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, probes := newTestMonitor(5000, noRoute)
		go func() { _ = m.Run(t.Context()) }()
		time.Sleep(211 * time.Second)
		if got := m.Unreachable(t.Context(), nil, nil); len(got) != 1 || got["n0"] != "192.0.2.1:1: no route to host" {
			t.Errorf("got %v, want only n0", got)
		}
		if got := probes.Load() / 211; got > 26 {
			t.Errorf("got %d probes per second, want at most 26", got)
		}
	})
}

func TestMonitor_ToleratesRestartOfNoded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var listening atomic.Bool
		m, _ := newTestMonitor(1, func() error {
			if listening.Load() {
				return nil
			}
			return syscall.ECONNREFUSED
		})
		go func() { _ = m.Run(t.Context()) }()
		for _, step := range []struct {
			listening bool
			duration  time.Duration
			want      int
		}{{false, 59 * time.Second, 0}, {false, 10 * time.Second, 1}, {true, 0, 0}, {false, 59 * time.Second, 0}} {
			listening.Store(step.listening)
			time.Sleep(step.duration)
			if got := m.Unreachable(t.Context(), nil, nil); len(got) != step.want {
				t.Errorf("got %v, want %+v", got, step)
			}
		}
	})
}

func TestUnreachable_AsksTheOtherPeers(t *testing.T) {
	probed := func(answer func() error) *Monitor {
		m, _ := newTestMonitor(2, answer)
		m.syncTargets()
		for range minFailures {
			m.probe(t.Context(), m.nextBatch(), probeTimeout, m.record)
		}
		return m
	}
	failing, reaching, sameHost := probed(noRoute), probed(func() error { return nil }), probed(func() error { return nil })
	sameHost.localIPs = func() map[string]bool { return map[string]bool{"192.0.2.1": true} }
	for name, tc := range map[string]struct {
		local *Monitor
		peer  http.HandlerFunc
		want  int
	}{
		"the other peer reaches the node":      {failing, resultsOf(reaching), 0},
		"this peer reaches the node":           {reaching, resultsOf(failing), 0},
		"both fail":                            {failing, resultsOf(failing), 1},
		"the other peer is older":              {failing, http.NotFound, 1},
		"the node is on the other peer's host": {failing, resultsOf(sameHost), 1},
		"the node is on this host":             {sameHost, resultsOf(failing), 1},
		"no other peer has a result":           {sameHost, http.NotFound, 0},
	} {
		server := httptest.NewServer(tc.peer)
		if got := tc.local.Unreachable(t.Context(), server.Client(), []string{server.URL}); len(got) != tc.want {
			t.Errorf("%s: got %v, want %d nodes", name, got, tc.want)
		}
		server.Close()
	}
}

func TestServeNodeProbe_ProbesOnlyTheCaller(t *testing.T) {
	m, _ := newTestMonitor(2, noRoute)
	for caller, want := range map[string]string{
		"system:node:n0": `{"address":"192.0.2.1:1","reachable":false,"error":"no route to host"}`,
		"system:node:n1": `{"address":"192.0.2.1:2","reachable":true}`,
		"system:node:n2": "has not reported",
		"admin":          "only for nodes",
	} {
		ctx, response := request.WithUser(t.Context(), &user.DefaultInfo{Name: caller, Groups: []string{user.NodesGroup}}), httptest.NewRecorder()
		routes := apiport.NewRoutes(m.Routes(nil, func() []string { return nil }), nil)
		routes.Handlers[peerapi.ReachabilityRoute.Path].ServeHTTP(response, httptest.NewRequestWithContext(ctx, http.MethodGet, "/", nil))
		if !strings.Contains(response.Body.String(), want) {
			t.Errorf("%s: got %s, want %s", caller, response.Body, want)
		}
	}
}

func resultsOf(m *Monitor) http.HandlerFunc { return m.Routes(nil, nil)[0].ServeHTTP }

func TestMonitor_ProbesAtOnceWhatWasReadyBeforeTheStart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, probes := newTestMonitor(2, noRoute)
		for _, node := range m.nodes() {
			node.Status.Conditions[0].LastHeartbeatTime = metav1.NewTime(time.Now().Add(-time.Hour))
		}
		if m.Unreachable(t.Context(), nil, nil); probes.Load() > 0 {
			t.Errorf("got %d probes without Run, as in a test restore, want none", probes.Load())
		}
		go func() { _ = m.Run(t.Context()) }()
		synctest.Wait()
		if got := m.Unreachable(t.Context(), nil, nil); len(got) != 1 || got["n0"] == "" {
			t.Errorf("got %v, want only the dead node n0", got)
		}
	})
}
