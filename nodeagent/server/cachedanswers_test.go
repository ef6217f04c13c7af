package server

import (
	"net/http"
	"strings"
	"testing"

	"k8s.io/client-go/rest"
)

// The first request is answered by a review, and the second from the cache.
func TestHandler_CachedAnswerEqualsTheReview(t *testing.T) {
	n := newNode(t)
	n.allowed["scraper/get/pods"] = true
	withToken := func(token string) *rest.Config {
		return &rest.Config{Host: n.url, BearerToken: token, TLSClientConfig: rest.TLSClientConfig{CAData: n.ca.CertPEM(), ServerName: "n1"}}
	}
	// The permitted request comes first, so that a cache key without the user, verb or subresource fails a later case.
	for _, c := range []struct {
		name         string
		client       *rest.Config
		method, path string
		wantCode     int
		wantBody     string
	}{
		{"permitted", withToken("good"), http.MethodGet, "/pods", http.StatusOK, "PodList"},
		{"another user", n.as("someone", n.ca), http.MethodGet, "/pods", http.StatusForbidden, "user=someone"},
		{"another verb", withToken("good"), http.MethodPost, "/pods", http.StatusForbidden, "verb=create"},
		{"another subresource", withToken("good"), http.MethodGet, "/logs/", http.StatusForbidden, "subresource(s)=[log]"},
		{"another token", withToken("bad"), http.MethodGet, "/pods", http.StatusUnauthorized, "Unauthorized"},
	} {
		for _, attempt := range []string{"first", "second"} {
			if code, body := n.do(c.client, c.method, c.path); code != c.wantCode || !strings.Contains(body, c.wantBody) {
				t.Errorf("%s, %s request: got %d %q, want %d with %q", c.name, attempt, code, body, c.wantCode, c.wantBody)
			}
		}
	}
}
