package enroll

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/tripod-cluster/tripod/features/membership/membershipapi"
)

func TestPollPromotion_TurnsToOtherPeers(t *testing.T) {
	serve := func(status int) string {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.WriteHeader(status)
			fmt.Fprint(w, `{"voter": true}`)
		}))
		t.Cleanup(server.Close)
		return server.URL
	}
	peers := []string{serve(http.StatusServiceUnavailable), serve(http.StatusUnauthorized), serve(http.StatusOK)}
	poll := pollPromotion(&joinClient{url: peers[0] + membershipapi.JoinPath}, peers, membershipapi.JoinRequest{})
	for i, want := range []bool{false, false, true} {
		if got, reason, err := poll(t.Context()); got != want || err != nil {
			t.Fatalf("request %d: got %t, %q, %v, want %t", i, got, reason, err, want)
		}
	}
	if _, _, err := pollPromotion(&joinClient{url: peers[1] + membershipapi.JoinPath}, peers, membershipapi.JoinRequest{})(t.Context()); err == nil {
		t.Error("got no error, want the refusal of the token's peer")
	}
}
