package peer

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"k8s.io/apiserver/pkg/authentication/user"
	"k8s.io/apiserver/pkg/endpoints/request"

	"github.com/tripod-cluster/tripod/api/fencing"
	"github.com/tripod-cluster/tripod/controlplane/apiport"
)

func TestServeSync_StatusCodes(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, c *testCluster) {
		m := c.peers[0]
		must(t, m.cfg.Records.Write(t.Context(), map[string]any{leasePrefix + "n2": record{Format: format + 1}}))
		for range maxRequestsPerNode {
			m.requests.acquire("n3")
		}
		const valid = `{"holder":"h","sequence":2,"report":{"problem":"a\u001bb"}}`
		for _, tc := range []struct {
			user, body string
			want       int
		}{
			{"system:node:n1", valid, http.StatusOK},
			{"system:node:n1", valid, http.StatusOK},
			{"system:node:n1", `{"holder":"h","sequence":1}`, http.StatusConflict},
			{"system:node:n1", `{}`, http.StatusBadRequest},
			{"system:node:n1", `{"holder":"h","sequence":3,"report":{"witnessPort":65536}}`, http.StatusBadRequest},
			{"system:node:n1", strings.Repeat(" ", 128<<10) + valid, http.StatusBadRequest},
			{"system:node:n1", `{"holder":"h","sequence":3,"armed":true,"armedForNanoseconds":40000000000}`, http.StatusBadRequest},
			{"system:node:n2", valid, http.StatusServiceUnavailable},
			{"system:node:n3", valid, http.StatusTooManyRequests},
			{"system:node:unknown", valid, http.StatusNotFound},
			{"admin", valid, http.StatusForbidden},
		} {
			ctx, w := request.WithUser(t.Context(), &user.DefaultInfo{Name: tc.user, Groups: []string{user.NodesGroup}}), httptest.NewRecorder()
			apiport.NewRoutes(m.Routes(), nil).Handlers[fencing.SyncRoute.Path].ServeHTTP(w, httptest.NewRequestWithContext(ctx, http.MethodPost, fencing.SyncRoute.Path, strings.NewReader(tc.body)))
			if w.Code != tc.want {
				t.Errorf("%s sent %.60q: got %d %s, want %d", tc.user, tc.body, w.Code, w.Body, tc.want)
			}
		}
		if got := c.status("n1").Reason; got != "a b" {
			t.Errorf("got the reason %q, want it without the control character", got)
		}
	})
}
