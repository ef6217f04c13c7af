package apiserver

import (
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"k8s.io/apiserver/pkg/authorization/authorizerfactory"
	"k8s.io/apiserver/pkg/endpoints/request"

	"github.com/tripod-cluster/tripod/internal/kube/watchmux"
)

// recordingSource reports its calls.
type recordingSource chan string

func (recordingSource) MoveTo(*watchmux.Writer) bool { return true }
func (s recordingSource) Refresh()                   { s <- "bookmark" }
func (s recordingSource) Stop()                      { s <- "stop" }

func TestSessionWatch_EndsWhenNoLongerAuthorized(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		allowed, denied := make(recordingSource, 1), make(recordingSource, 1)
		ctx, mux := watchmux.WithMux(t.Context())
		mux.Open(1, func(b []byte, _ uint64, _ []byte) []byte { return b })
		mux.Add(0, &movableWatch{Source: allowed, info: &request.RequestInfo{}, authorizer: authorizerfactory.NewAlwaysAllowAuthorizer(), checked: time.Now()})
		mux.Add(1, &movableWatch{Source: denied, info: &request.RequestInfo{}, authorizer: authorizerfactory.NewAlwaysDenyAuthorizer(), checked: time.Now(), forget: func() {}})
		refreshUntilDone(ctx.Done(), mux)
		for i, want := range []string{"bookmark", "bookmark", "bookmark", "bookmark", "stop"} {
			if a, d := <-allowed, <-denied; a != "bookmark" || d != want {
				t.Fatalf("minute %d: got %s and %s, want bookmark and %s", i+1, a, d, want)
			}
		}
	})
}

func TestWatchSessions_OnlyGoAwayOnItsConnectionEndsASession(t *testing.T) {
	first, second := requestOrigin{"node", "a:1"}, requestOrigin{"node", "a:2"}
	for name, c := range map[string]struct {
		goAway, watch requestOrigin
		moved, ended  bool
	}{
		"same connection":                   {requestOrigin{}, first, true, false},
		"second connection of a busy node":  {requestOrigin{}, second, false, false},
		"second connection after GOAWAY":    {first, second, false, true},
		"late watch on a closed connection": {second, second, false, false},
		"another user":                      {requestOrigin{"other", "a:1"}, requestOrigin{"other", "a:1"}, false, false},
	} {
		ended := false
		_, mux := watchmux.WithMux(t.Context())
		mux.Open(1, func(b []byte, _ uint64, _ []byte) []byte { return b })
		sessions := &watchSessions{byUser: map[string]*watchSession{
			"node": {origin: first, end: func() { ended = true }, mux: mux},
		}}
		sessions.endAfterGoAway(c.goAway)
		watch := &movableWatch{Source: make(recordingSource, 1), origin: c.watch, info: &request.RequestInfo{}, forget: func() {}}
		if moved := sessions.move(watch, http.Header{}, nil); moved != c.moved || ended != c.ended {
			t.Errorf("%s: got moved %t and ended %t, want %t and %t", name, moved, ended, c.moved, c.ended)
		}
		mux.Close()
	}
}
