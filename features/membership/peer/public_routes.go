package peer

import (
	"net/http"
	"time"

	"github.com/tripod-cluster/tripod/api/auth/jointoken"
	"github.com/tripod-cluster/tripod/features/membership/membershipapi"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

// JoinRoute is where a host with a peer token joins the control plane.
var JoinRoute = hostapi.Define[membershipapi.JoinRequest, membershipapi.JoinResponse](hostapi.Spec{Method: "POST", Path: membershipapi.JoinPath, Listener: hostapi.PeerAPI, Caller: hostapi.Authorized})

// A new host uses these routes before it can verify the cluster, and therefore without credentials. The script contains
// no secret.
var (
	bootstrapScriptRoute = hostapi.Define[hostapi.None, hostapi.Raw](hostapi.Spec{Path: "/tripod/v1/bootstrap", Listener: hostapi.PeerAPI, Caller: hostapi.Anonymous})
	discoveryRoute       = hostapi.Define[hostapi.Raw, hostapi.Raw](hostapi.Spec{Path: jointoken.DiscoveryPath, Listener: hostapi.PeerAPI, Caller: hostapi.Anonymous})
)

// PublicRoutes returns the routes that need no credentials.
func (i *TokenIssuer) PublicRoutes() []hostapi.Handler {
	return []hostapi.Handler{
		hostapi.HandleRaw(bootstrapScriptRoute, limitDuration(i.serveBootstrapScript)),
		hostapi.HandleRaw(discoveryRoute, limitDuration(jointoken.DiscoveryHandler(i.lookupToken).ServeHTTP)),
	}
}

// WithPeerTokens checks the peer token of a join request before the API server's authentication.
func (i *TokenIssuer) WithPeerTokens(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != JoinRoute.Path {
			next.ServeHTTP(w, r)
			return
		}
		bearerFor := func(user string) string { return i.API.Server().LoopbackConfigAs(user).BearerToken }
		joinAuthenticator{tokens: peerTokenStore{i.Secrets}, client: i.API.Client, bearerFor: bearerFor, next: next}.ServeHTTP(w, r)
	})
}

// limitDuration keeps a slow anonymous client from holding a request open, because the API server's request timeout does
// not apply before its chain. Only in-process connections do not support deadlines.
func limitDuration(next http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		controller, deadline := http.NewResponseController(w), time.Now().Add(15*time.Second)
		_ = controller.SetReadDeadline(deadline)
		_ = controller.SetWriteDeadline(deadline)
		next(w, r)
	}
}
