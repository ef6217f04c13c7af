package problems

import (
	"context"
	"encoding/json"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/internal/hostapi"
	"github.com/tripod-cluster/tripod/internal/pki"
)

func TestProblems_HostLostItsAddress(t *testing.T) {
	own := []net.Addr{&net.IPNet{IP: net.ParseIP("192.0.2.7"), Mask: net.CIDRMask(24, 32)}}
	for address, want := range map[string]int{"192.0.2.7": 0, "192.0.2.1": 1} {
		if got := addressProblems(peer.Identity{Name: "a", Address: address}, own); len(got) != want {
			t.Errorf("peer at %s: got %+v, want %d problems", address, got, want)
		}
	}
}

func TestProblems_OfAnotherPeer(t *testing.T) {
	leader := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_ = json.NewEncoder(w).Encode(failingTasks("a", []peer.DutyStatus{{Name: "starting"}, {Name: "recovered", Healthy: true, LastError: "x"}, {Name: "virtual-address", LastError: "not permitted"}}))
	}))
	defer leader.Close()
	down := httptest.NewServer(nil)
	down.Close()
	for url, want := range map[string]string{leader.URL: "virtual-address is not healthy", down.URL: "does not serve"} {
		got := fetchPeerProblems(t.Context(), leader.Client(), "a", url)
		if len(got) != 1 || !strings.Contains(got[0].Message, want) {
			t.Errorf("got %+v, want %q", got, want)
		}
	}
}

func TestProblems_NodeWithoutServingCertificate(t *testing.T) {
	now := time.Now()
	for name, c := range map[string]struct {
		cert     pki.Certificate
		readyFor time.Duration
		want     bool
	}{
		"valid":       {pki.Certificate{Name: "serving", Ends: now.Add(time.Hour)}, time.Hour, false},
		"expired":     {pki.Certificate{Name: "serving", Ends: now.Add(-time.Hour)}, time.Hour, true},
		"none":        {pki.Certificate{Name: "client", Ends: now.Add(time.Hour)}, time.Hour, true},
		"just joined": {pki.Certificate{Name: "client", Ends: now.Add(time.Hour)}, time.Second, false},
	} {
		certs, err := json.Marshal([]pki.Certificate{c.cert})
		if err != nil {
			t.Fatal(err)
		}
		n := &corev1.Node{ObjectMeta: metav1.ObjectMeta{Annotations: map[string]string{pki.CertificatesAnnotation: string(certs)}}, Status: corev1.NodeStatus{
			Conditions: []corev1.NodeCondition{{Type: corev1.NodeReady, Status: corev1.ConditionTrue, LastTransitionTime: metav1.NewTime(now.Add(-c.readyFor))}}}}
		if got := LacksServingCertificate(n, now); got != c.want {
			t.Errorf("%s: got %t, want %t", name, got, c.want)
		}
	}
}

func TestProblems_ArriveAsWholeWarnings(t *testing.T) {
	var tracker health.Tracker
	since := time.Date(2027, 1, 2, 3, 4, 5, 0, time.UTC)
	local := []health.Warning{health.New(health.VIPLinkDown, "a", "no link")}
	want := tracker.Update("host", since, local)[0]
	current := httptest.NewServer(handlerOf(&Reporter{
		Identity: peer.Identity{Name: "a", Address: "127.0.0.1"}, LeaderTasks: func() []peer.DutyStatus { return nil },
		Waiting:    func() string { return "" },
		Starting:   func() bool { return false },
		HostChecks: func() []health.Warning { return local },
		WithSince:  func(w []health.Warning) []health.Warning { return tracker.WithSince("host", time.Now(), w) },
	}))
	defer current.Close()
	if got := fetchPeerProblems(t.Context(), current.Client(), "a", current.URL); !slices.Contains(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestProblems_OnlyARefusalIsAnOutage(t *testing.T) {
	notReady := func(starting bool) http.HandlerFunc {
		return handlerOf(&Reporter{
			Identity: peer.Identity{Name: "a", Address: "127.0.0.1"}, LeaderTasks: func() []peer.DutyStatus { return nil },
			Waiting:    func() string { return "the API server" },
			Starting:   func() bool { return starting },
			HostChecks: func() []health.Warning { return nil },
			WithSince:  func(w []health.Warning) []health.Warning { return w },
		}).ServeHTTP
	}
	answer := func(code int, body string) http.HandlerFunc {
		return func(w http.ResponseWriter, _ *http.Request) { http.Error(w, body, code) }
	}
	for name, test := range map[string]struct {
		serve http.HandlerFunc // nil for a peer that does not answer in time
		want  health.Code
	}{
		"it does not answer":      {want: health.StatusIncomplete},
		"it rejects this peer":    {serve: answer(http.StatusUnauthorized, ""), want: health.StatusIncomplete},
		"its answer is not valid": {serve: answer(http.StatusOK, "{}"), want: health.StatusIncomplete},
		"it refuses requests":     {serve: answer(http.StatusServiceUnavailable, ""), want: health.PeerNotServing},
		"it is not ready":         {serve: notReady(false), want: health.PeerNotServing},
		"it is starting":          {serve: notReady(true), want: health.PeerStarting},
	} {
		t.Run(name, func(t *testing.T) {
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			if test.serve == nil {
				test.serve = func(_ http.ResponseWriter, r *http.Request) { cancel(); <-r.Context().Done() }
			}
			other := httptest.NewServer(test.serve)
			defer other.Close()
			got := fetchPeerProblems(ctx, other.Client(), "a", other.URL)
			if !slices.ContainsFunc(got, func(w health.Warning) bool { return w.Code == test.want && w.Host == "a" }) {
				t.Errorf("got %v, want %s for peer a", got, test.want)
			}
		})
	}
}

func handlerOf(r *Reporter) http.Handler { return hostapi.NewMux(hostapi.PeerAPI, r.Routes()) }
