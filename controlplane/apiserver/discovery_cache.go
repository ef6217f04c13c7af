package apiserver

import (
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"

	"github.com/tripod-cluster/tripod/controlplane/apiserver/splice"
)

const (
	// Clients control the headers in a discoveryKey, so the number of keys and their length are limited.
	maxCachedDiscoveryResponses = 8
	maxDiscoveryKeyLength       = 512

	openAPIV2Path = "/openapi/v2"
)

type discoveryKey struct{ path, accept, acceptEncoding string }

// discoveryCache keeps the responses of aggregated discovery and the compressed OpenAPI v2 document, which are the same for
// all users. Upstream would encode or compress them again for each client. It still gets every request, with the cached
// ETag, so no response is stale.
type discoveryCache struct {
	next http.Handler

	mu        sync.Mutex
	responses map[discoveryKey]*httptest.ResponseRecorder // The values are immutable.
}

func withCachedDiscovery(next http.Handler) http.Handler {
	return &discoveryCache{next: next, responses: map[discoveryKey]*httptest.ResponseRecorder{}}
}

func (c *discoveryCache) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	key, cacheable := discoveryKeyOf(r)
	if !cacheable {
		c.next.ServeHTTP(w, r)
		return
	}
	response := c.revalidate(key, r)
	for name, values := range response.Header() {
		w.Header()[name] = slices.Clone(values)
	}
	w.WriteHeader(response.Code)
	_, _ = w.Write(response.Body.Bytes()) // An error means that the client has gone.
}

// revalidate returns the current response to r.
func (c *discoveryCache) revalidate(key discoveryKey, r *http.Request) *httptest.ResponseRecorder {
	c.mu.Lock()
	cached := c.responses[key]
	c.mu.Unlock()
	if cached != nil {
		r = r.Clone(r.Context())
		r.Header.Set("If-None-Match", cached.Header().Get("ETag"))
	}
	response := httptest.NewRecorder()
	c.next.ServeHTTP(response, r)
	if cached != nil && response.Code == http.StatusNotModified {
		return cached
	}
	if response.Code == http.StatusOK && response.Header().Get("ETag") != "" {
		c.mu.Lock()
		defer c.mu.Unlock()
		if len(c.responses) >= maxCachedDiscoveryResponses {
			clear(c.responses)
		}
		c.responses[key] = response
	}
	return response
}

// discoveryKeyOf returns false unless r asks for a response that is cached, and the key has all that it depends on.
func discoveryKeyOf(r *http.Request) (discoveryKey, bool) {
	if r.URL.Path != "/apis" && r.URL.Path != "/api" && r.URL.Path != openAPIV2Path {
		return discoveryKey{}, false
	}
	key := discoveryKey{path: r.URL.Path, accept: r.Header.Get("Accept"), acceptEncoding: r.Header.Get("Accept-Encoding")}
	isCostly := strings.Contains(key.accept, "as=APIGroupDiscoveryList")
	if key.path == openAPIV2Path {
		isCostly = key.acceptEncoding == "gzip" // Upstream already keeps the uncompressed document.
	}
	return key, isCostly && r.Method == http.MethodGet && !isConditionalOrPartial(r) &&
		len(key.accept)+len(key.acceptEncoding) <= maxDiscoveryKeyLength && !splice.MayBeIndented(r) && !splice.ResponseIsAudited(r)
}

func isConditionalOrPartial(r *http.Request) bool {
	for name := range r.Header {
		if name == "Range" || strings.HasPrefix(name, "If-") {
			return true
		}
	}
	return false
}
