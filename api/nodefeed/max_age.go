package nodefeed

import (
	"context"
	"errors"
	"net/http"
	"time"

	"k8s.io/apimachinery/pkg/util/wait"
)

// shortestMaxAge is the lower bound of a stream's random maximum age. The upper bound is twice as long.
const shortestMaxAge = 30 * time.Minute

// errMaxAge means that the peer has ended a stream because of its age.
var errMaxAge = errors.New("the stream has reached its maximum age")

// LimitAge cancels the context of each request to a stream after 30 to 60 minutes, or when the client certificate expires.
// A request is authenticated and authorized only once, so the stream would otherwise outlast the client's rights.
func LimitAge(stream http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		age := wait.Jitter(shortestMaxAge, 1)
		if r.TLS != nil && len(r.TLS.PeerCertificates) > 0 {
			age = min(age, time.Until(r.TLS.PeerCertificates[0].NotAfter))
		}
		if age <= 0 {
			http.Error(w, "the client certificate has expired", http.StatusUnauthorized)
			return
		}
		ctx, cancel := context.WithTimeoutCause(r.Context(), age, errMaxAge)
		defer cancel()
		stream.ServeHTTP(w, r.WithContext(ctx))
	})
}
