package server

import (
	"context"
	"crypto/tls"
	"net"
	"net/http"
	"slices"
	"time"

	"github.com/tripod-cluster/tripod/internal/host/delay"
)

// The API server denies the reviews of a revoked certificate. These intervals bound how long it outlasts that here.
const (
	userRecheck = time.Second
	// nodeRecheck is longer, because thousands of nodes may fetch images from each other at once.
	nodeRecheck = 30 * time.Second
	// streamCheckInterval is the time between the checks of a request that is still open.
	streamCheckInterval = 500 * time.Millisecond
	// recheckWait is how long a request waits for a repeated review before it relies on the previous approval.
	recheckWait = time.Second

	credentialIDKey = "authentication.kubernetes.io/credential-id"
	apiServerUser   = "kube-apiserver-kubelet-client"
)

// recheckInterval returns how long an approval for a client certificate is used without a new review, or 0 for allowedTTL.
func recheckInterval(name string, groups []string) time.Duration {
	switch {
	case name == apiServerUser: // It cannot be revoked, and the API server ends its users' streams itself.
		return 0
	case slices.Contains(groups, "system:nodes"):
		return nodeRecheck
	}
	return userRecheck
}

type connKey struct{}

func withConn(ctx context.Context, conn net.Conn) context.Context {
	return context.WithValue(ctx, connKey{}, conn)
}

// closeWhenDenied closes a request's connection once its user has lost the access, unless ctx ends first. Cancelling the
// request would not end an upgraded connection.
func (s *Server) closeWhenDenied(ctx context.Context, u *user, r *http.Request) {
	conn, isTLS := ctx.Value(connKey{}).(*tls.Conn)
	for isTLS && delay.Sleep(ctx, streamCheckInterval) {
		if ok, _, err := s.az.allowed(ctx, u, r); err == nil && !ok {
			s.log.Info("node API: closing the connection of a user who has lost access", "user", u.Name, "remote", r.RemoteAddr)
			_ = conn.NetConn().Close() // It fails only if the client has left.
			return
		}
	}
}
