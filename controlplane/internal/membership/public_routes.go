package membership

import (
	"net/http"
	"time"

	"github.com/tripod-cluster/tripod/controlplane/peer"
	"github.com/tripod-cluster/tripod/internal/auth/jointoken"
)

// WithPublicRoutes serves the two routes that a new host uses before it can verify the cluster, and therefore without
// credentials. It passes all other requests to next, after checking the peer token of a join request.
func (i *TokenIssuer) WithPublicRoutes(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch r.URL.Path {
		case bootstrapScriptPath:
			limitDuration(w)
			i.serveBootstrapScript(w, r)
		case jointoken.DiscoveryPath:
			limitDuration(w)
			jointoken.DiscoveryHandler(i.lookupToken).ServeHTTP(w, r)
		case peer.JoinPath:
			bearerFor := func(user string) string { return i.API.Server().LoopbackConfigAs(user).BearerToken }
			joinAuthenticator{tokens: peerTokenStore{i.Secrets}, client: i.API.Client, bearerFor: bearerFor, next: next}.ServeHTTP(w, r)
		default:
			next.ServeHTTP(w, r)
		}
	})
}

// limitDuration keeps a slow anonymous client from holding a request open, because the API server's request timeout does
// not apply before its chain. Only in-process connections do not support deadlines.
func limitDuration(w http.ResponseWriter) {
	controller, deadline := http.NewResponseController(w), time.Now().Add(15*time.Second)
	_ = controller.SetReadDeadline(deadline)
	_ = controller.SetWriteDeadline(deadline)
}
