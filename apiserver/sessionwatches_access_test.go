package apiserver

import (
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
