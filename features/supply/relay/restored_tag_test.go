package relay

import (
	"net/http"
	"net/http/httptest"
	"testing"
)

func TestRestoredDigest_FailureIsAnAnswerOnlyWithTheHeader(t *testing.T) {
	for _, c := range []struct {
		name      string
		status    int
		header    []string
		wantError bool
	}{
		{name: "unknown tag", status: http.StatusNotFound},
		{name: "starting peer", status: http.StatusServiceUnavailable, wantError: true},
		{name: "busy peer", status: http.StatusTooManyRequests, wantError: true},
		{name: "unreadable manifest", status: http.StatusServiceUnavailable, header: []string{""}},
	} {
		peer := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.Header()[RestoredDigestHeader] = c.header
			w.WriteHeader(c.status)
		}))
		got, err := RestoredDigest(t.Context(), peer.Client(), peer.URL, "docker.io/library/shop:1")
		peer.Close()
		if got != "" || (err != nil) != c.wantError {
			t.Errorf("%s: got %q, %v, want no digest, and an error: %t", c.name, got, err, c.wantError)
		}
	}
}
