// Package apiport serves the rows of hostapi.PeerAPI beside the Kubernetes API, and enforces their callers.
package apiport

import (
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/tripod-cluster/tripod/internal/hostapi"
)

// Routes holds the handlers of a peer's API port in the forms that apiserver.Config takes.
type Routes struct {
	// Handlers run behind the API server's authentication and authorization.
	Handlers map[string]http.Handler
	Streams  []string

	anonymous []hostapi.Handler
}

// NewRoutes selects the handlers that belong on the API port. A path that ends with a slash takes the requests for all
// rows below it, and must check their callers. peersOnly is apiserver.PeersOnly.
func NewRoutes(handlers []hostapi.Handler, peersOnly func(http.Handler) http.Handler) Routes {
	handlers = slices.DeleteFunc(slices.Clone(handlers), func(h hostapi.Handler) bool { return h.Listener&hostapi.PeerAPI == 0 })
	routes, byPath := Routes{Handlers: map[string]http.Handler{}}, map[string]methods{}
	for _, h := range handlers {
		if slices.ContainsFunc(handlers, func(parent hostapi.Handler) bool { return parent.Path != h.Path && covers(parent.Path, h.Path) }) {
			continue
		}
		h.Handler = requireMethod(h)
		switch h.Caller {
		case hostapi.Anonymous:
			routes.anonymous = append(routes.anonymous, h)
			continue
		case hostapi.Authorized: // The API server has checked this.
		case hostapi.Nodes:
			h.Handler = nodesOnly(h.Handler)
		default:
			h.Handler = peersOnly(h.Handler)
		}
		byPath[h.Path] = append(byPath[h.Path], h)
		routes.Handlers[h.Path] = byPath[h.Path]
		if h.Stream {
			routes.Streams = append(routes.Streams, h.Path)
		}
	}
	return routes
}

// WithAnonymous serves the routes that come before authentication, and passes all other requests to next.
func (routes Routes) WithAnonymous(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		for _, h := range routes.anonymous {
			if covers(h.Path, r.URL.Path) {
				h.ServeHTTP(w, r)
				return
			}
		}
		next.ServeHTTP(w, r)
	})
}

func covers(route, path string) bool {
	return path == route || strings.HasSuffix(route, "/") && strings.HasPrefix(path, route)
}

// methods holds the rows of one path. The first one gets a request with an unknown method, and rejects it.
type methods []hostapi.Handler

func (m methods) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	i := slices.IndexFunc(m, func(h hostapi.Handler) bool { return h.Method == r.Method })
	m[max(i, 0)].ServeHTTP(w, r)
}

func requireMethod(h hostapi.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if h.Method != "" && h.Method != r.Method {
			h.Errors.Write(w, hostapi.WithStatus(http.StatusMethodNotAllowed, fmt.Errorf("only %s is allowed", h.Method)))
			return
		}
		h.ServeHTTP(w, r)
	})
}

func nodesOnly(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		node, err := NodeName(r)
		if err != nil {
			hostapi.ErrorFormat{}.Write(w, hostapi.WithStatus(http.StatusForbidden, err))
			return
		}
		next.ServeHTTP(w, r.WithContext(hostapi.WithCallingNode(r.Context(), node)))
	})
}
