package apiport

import (
	"net/http"
	"net/http/httptest"
	"slices"
	"testing"

	"k8s.io/apiserver/pkg/authentication/user"
	"k8s.io/apiserver/pkg/endpoints/request"

	"github.com/tripod-cluster/tripod/internal/hostapi"
)

func respondWith(code int) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(code) })
}

func TestRoutes_EnforceTheRow(t *testing.T) {
	row := func(method, path string, caller hostapi.Caller, code int) hostapi.Handler {
		return hostapi.Handler{Spec: hostapi.Spec{Method: method, Path: path, Listener: hostapi.PeerAPI, Caller: caller, Stream: path == "/tree/"}, Handler: respondWith(code)}
	}
	routes := NewRoutes([]hostapi.Handler{
		row("GET", "/nodes", hostapi.Nodes, 200), row("POST", "/nodes", hostapi.Nodes, 201), row("POST", "/peers", hostapi.Peers, 200),
		row("GET", "/tree/leaf", hostapi.Peers, 200), row("", "/tree/", hostapi.Authorized, 202),
		row("", "/open", hostapi.Anonymous, 200), row("", "/apt/", hostapi.Anonymous, 200),
		{Spec: hostapi.Spec{Path: "/local", Listener: hostapi.AdminSocket}, Handler: respondWith(200)},
	}, func(http.Handler) http.Handler { return respondWith(403) })
	if want := []string{"/tree/"}; !slices.Equal(routes.Streams, want) {
		t.Errorf("got the streams %q, want %q", routes.Streams, want)
	}
	api := http.NewServeMux()
	for path, h := range routes.Handlers {
		api.Handle(path, h)
	}
	node := &user.DefaultInfo{Name: "system:node:n1", Groups: []string{user.NodesGroup}}
	other := &user.DefaultInfo{Name: "system:node:n1", Groups: []string{user.SystemPrivilegedGroup}}
	for _, tc := range []struct {
		user         *user.DefaultInfo
		method, path string
		want         int
	}{
		{node, "GET", "/nodes", 200}, {node, "POST", "/nodes", 201}, {node, "PUT", "/nodes", 405},
		{other, "GET", "/nodes", 403}, {other, "PUT", "/nodes", 403}, {other, "POST", "/peers", 403}, {other, "GET", "/peers", 403},
		{other, "GET", "/tree/leaf", 202}, {other, "GET", "/local", 404},
		{nil, "GET", "/open", 200}, {nil, "GET", "/apt/x", 200}, {nil, "GET", "/open/x", 401}, {nil, "GET", "/tree/", 401},
	} {
		ctx, next, w := t.Context(), respondWith(401), httptest.NewRecorder()
		if tc.user != nil {
			ctx, next = request.WithUser(ctx, tc.user), api
		}
		routes.WithAnonymous(next).ServeHTTP(w, httptest.NewRequestWithContext(ctx, tc.method, tc.path, nil))
		if w.Code != tc.want {
			t.Errorf("%s %s as %v: got %d, want %d", tc.method, tc.path, tc.user, w.Code, tc.want)
		}
	}
}
