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

func TestWatchSessions_OnlyANewerWatchOnAnotherConnectionEndsASession(t *testing.T) {
	opened := time.Now()
	earlier, later := opened.Add(-time.Second), opened.Add(time.Second)
	for name, c := range map[string]struct {
		watch        requestOrigin
		moved, ended bool
	}{
		"earlier on the same connection": {requestOrigin{"node", "a:1", earlier}, true, false},
		"later on the same connection":   {requestOrigin{"node", "a:1", later}, true, false},
		"earlier on another connection":  {requestOrigin{"node", "a:2", earlier}, false, false},
		"later on another connection":    {requestOrigin{"node", "a:2", later}, false, true},
		"of another user":                {requestOrigin{"other", "a:1", later}, false, false},
	} {
		ended := false
		_, mux := watchmux.WithMux(t.Context())
		mux.Open(1, func(b []byte, _ uint64, _ []byte) []byte { return b })
		sessions := &watchSessions{byUser: map[string]*watchSession{
			"node": {origin: requestOrigin{"node", "a:1", opened}, end: func() { ended = true }, mux: mux},
		}}
		watch := &movableWatch{Source: make(recordingSource, 1), origin: c.watch, info: &request.RequestInfo{}, forget: func() {}}
		if moved := sessions.move(watch, http.Header{}, nil); moved != c.moved || ended != c.ended {
			t.Errorf("%s: got moved %t and ended %t, want %t and %t", name, moved, ended, c.moved, c.ended)
		}
		mux.Close()
	}
}
