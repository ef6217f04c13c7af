package feed

import (
	"context"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"sync"
	"testing"

	"github.com/tripod-cluster/tripod/dataplane/netpolicy"
)

// fakeSource serves the same State to all nodes.
type fakeSource struct {
	mu           sync.Mutex
	state        *netpolicy.State
	stateChanged chan struct{}
}

func (s *fakeSource) Watch(string) (<-chan struct{}, func()) {
	s.stateChanged <- struct{}{}
	return s.stateChanged, func() {}
}

func (s *fakeSource) State(node string) *netpolicy.State {
	s.mu.Lock()
	defer s.mu.Unlock()
	out := *s.state
	out.Pods = map[string]*netpolicy.Pod{"uid": {Name: "test/on-" + node}}
	return &out
}

func TestFeed_FullStateThenDeltas(t *testing.T) {
	src := &fakeSource{state: &netpolicy.State{}, stateChanged: make(chan struct{}, 1)}
	done := make(chan struct{})
	lags := make(chan error, 1)
	lags <- errors.New("no leader")
	close(lags)
	srv := httptest.NewServer(&Server{Source: src, Current: func(context.Context) error { return <-lags }, Done: done, Node: func(r *http.Request) (string, error) {
		if n := r.Header.Get("Node"); n != "" {
			return n, nil
		}
		return "", errors.New("no node")
	}})
	defer srv.Close()
	open := func(node string) func(context.Context) (io.ReadCloser, error) {
		return func(ctx context.Context) (io.ReadCloser, error) {
			r, err := http.NewRequestWithContext(ctx, http.MethodGet, srv.URL, nil)
			if err != nil {
				return nil, err
			}
			r.Header.Set("Node", node)
			resp, err := srv.Client().Do(r)
			if err != nil {
				return nil, err
			}
			if resp.StatusCode != http.StatusOK {
				resp.Body.Close()
				return nil, errors.New(resp.Status)
			}
			return resp.Body, nil
		}
	}
	if err := Follow(t.Context(), open(""), nil); err == nil || err.Error() != "403 Forbidden" {
		t.Errorf("client that is not a node: got %v, want 403", err)
	}
	if err := Follow(t.Context(), open("a"), nil); err == nil || err.Error() != "503 Service Unavailable" {
		t.Errorf("lagging peer: got %v, want 503", err)
	}
	updates := make(chan *netpolicy.Update)
	ended := make(chan error)
	go func() { ended <- Follow(t.Context(), open("a"), func(u *netpolicy.Update) { updates <- u }) }()
	if u := <-updates; !u.Whole || u.Any || u.Pods["uid"].Name != "test/on-a" {
		t.Errorf("first update: got %+v, want the full state", u)
	}
	src.mu.Lock()
	src.state.Any = true
	src.mu.Unlock()
	src.stateChanged <- struct{}{}
	if u := <-updates; u.Whole || !u.Any || len(u.Pods) != 0 {
		t.Errorf("second update: got %+v, want a delta that only sets Any", u)
	}
	close(done)
	if err := <-ended; err == nil {
		t.Error("Follow returned nil after the server stopped, want an error")
	}
}
