package peer

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/features/supply"
)

func TestRestrictToReplication_ServesOnlyPeers(t *testing.T) {
	for route, forPeers := range map[string]bool{"GET shelf": true, "GET blobs/a": true, "PUT blobs/a": true, "POST offer": true,
		"POST add": false, "POST add-to-suites": false, "POST add-verified": false, "POST remove": false, "POST keep": false} {
		method, path, _ := strings.Cut(route, " ")
		for _, c := range []struct{ peer, want bool }{{false, false}, {true, forPeers}} {
			w, served := httptest.NewRecorder(), false
			next := http.HandlerFunc(func(http.ResponseWriter, *http.Request) { served = true })
			restrictToReplication(func(*http.Request) bool { return c.peer }, next).ServeHTTP(w, httptest.NewRequest(method, supply.Path+path, nil))
			if served != c.want || (w.Code == http.StatusForbidden) == c.want {
				t.Errorf("%s: got served=%t and status %d, want %+v", route, served, w.Code, c)
			}
		}
	}
}
