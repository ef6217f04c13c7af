package daemon

import (
	"context"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/wait"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"

	"github.com/tripod-cluster/tripod/dataplane/netpolicy"
	"github.com/tripod-cluster/tripod/dataplane/netpolicy/guard"
	"github.com/tripod-cluster/tripod/nodeagent/bootstrap"
	"github.com/tripod-cluster/tripod/nodeagent/config"
)

// clientReturningForbidden answers 403 to everything.
func clientReturningForbidden(t *testing.T) kubernetes.Interface {
	t.Helper()
	client, err := kubernetes.NewForConfigAndClient(&rest.Config{Host: "http://peer"}, &http.Client{Transport: handlerTransport(func(w http.ResponseWriter, _ *http.Request) {
		http.Error(w, "forbidden", http.StatusForbidden)
	})})
	if err != nil {
		t.Fatal(err)
	}
	return client
}

type handlerTransport http.HandlerFunc

func (h handlerTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	w := httptest.NewRecorder()
	h(w, r)
	return w.Result(), nil
}

func TestPolicies_ForbiddenFeedAdmitsPodsOnlyWithoutPolicies(t *testing.T) {
	for _, tc := range []struct {
		name     string
		known    *netpolicy.Update
		admitted bool
	}{
		{name: "policies are known", known: &netpolicy.Update{Any: true}},
		{name: "a new node"},
		{name: "the cluster had no policy", known: &netpolicy.Update{}, admitted: true},
	} {
		t.Run(tc.name, func(t *testing.T) {
			peer := clientReturningForbidden(t)
			p, err := newNetworkPolicyGate(config.Config{StateDir: t.TempDir()}, "n1", peer, func() string { return "" }, nil, slog.New(slog.DiscardHandler))
			if err != nil {
				t.Fatal(err)
			}
			if tc.known != nil {
				p.enforcer.Update(tc.known)
			}
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			var running sync.WaitGroup
			defer running.Wait()
			defer cancel()
			running.Go(func() { _ = p.enforcer.Run(ctx) })
			running.Go(func() { p.watchPolicyFeed(ctx, peer.CoreV1().RESTClient()) })
			var status string
			err = wait.PollUntilContextCancel(ctx, time.Millisecond, true, func(context.Context) (bool, error) {
				s := p.enforcer.Status()
				status = s.Problem + s.Note
				return status != "", nil
			})
			if want := "tripod:node-policies"; err != nil || !strings.Contains(status, want) {
				t.Errorf("got status %q, %v, want %q", status, err, want)
			}
			cancel() // a pod that has to wait then returns at once
			err = p.Admit(ctx, &v1.Pod{ObjectMeta: metav1.ObjectMeta{UID: "new"}}, []string{"10.244.1.2"})
			if got := err == nil; got != tc.admitted {
				t.Errorf("got admitted %v, want %v", got, tc.admitted)
			}
		})
	}
}

func TestAskNetworks_DenialNamesTheRole(t *testing.T) {
	_, err := bootstrap.AskNetworks(t.Context(), clientReturningForbidden(t).CoreV1().RESTClient())
	if want := "tripod:node-networks"; err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("got %v, want an error with %q", err, want)
	}
}

func TestWatchPolicyFeed_ReopensOnlyAnOldStreamAtOnce(t *testing.T) {
	for age, want := range map[time.Duration]time.Duration{time.Second: feedReconnectDelay, policyStreamMinAge: 0} {
		synctest.Test(t, func(t *testing.T) {
			enforcer, err := guard.New(guard.Config{File: filepath.Join(t.TempDir(), "policies.json"), Leave: func() string { return "" }, Log: slog.New(slog.DiscardHandler)})
			if err != nil {
				t.Fatal(err)
			}
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			var ended time.Time
			client := kubernetes.NewForConfigOrDie(&rest.Config{Host: "http://peer", Transport: handlerTransport(func(http.ResponseWriter, *http.Request) {
				if ended.IsZero() {
					time.Sleep(age)
					ended = time.Now()
					return
				}
				cancel()
			})})
			networkPolicyGate{enforcer: enforcer}.watchPolicyFeed(ctx, client.CoreV1().RESTClient())
			if got := time.Since(ended); got != want {
				t.Errorf("after a stream of %s: got a pause of %s, want %s", age, got, want)
			}
		})
	}
}
