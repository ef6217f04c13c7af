package inprocess

import (
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
)

func TestInstall_RestrictsRedirects(t *testing.T) {
	var followed atomic.Bool
	target := http.HandlerFunc(func(http.ResponseWriter, *http.Request) { followed.Store(true) })
	external := httptest.NewServer(target)
	defer external.Close()
	for _, c := range []struct {
		path, location string
		wantFollowed   bool
	}{
		{"/api/v1/nodes/n1/proxy/disks/pools", external.URL, false},
		{"/api/v1/nodes/n1/proxy/disks/pools", "/target", false},
		{"/apis/example.com/v1/widgets", external.URL, false},
		{"/openapi/v3/api/v1", "/target", true},
	} {
		mux := http.NewServeMux()
		mux.Handle(c.path, http.RedirectHandler(c.location, http.StatusTemporaryRedirect))
		mux.Handle("/target", target)
		transport, shared := New("api"), &http.Transport{}
		transport.Serve(t.Context(), mux)
		transport.Install(shared)

		req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "https://"+external.Listener.Addr().String()+c.path, nil)
		if err != nil {
			t.Fatal(err)
		}
		resp, err := (&http.Client{Transport: shared}).Do(req)
		if err == nil {
			resp.Body.Close()
		}
		if got := followed.Swap(false); got != c.wantFollowed || (err == nil) != c.wantFollowed {
			t.Errorf("redirect from %s to %s: got followed=%v and error %v, want followed=%v", c.path, c.location, got, err, c.wantFollowed)
		}
	}
}
