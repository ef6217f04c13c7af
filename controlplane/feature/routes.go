package feature

import (
	"context"
	"net/http"

	"github.com/tripod-cluster/tripod/internal/hostapi"
)

// CancelledWith makes the running requests of the routes end with ctx, so that their clients continue with another peer.
func CancelledWith(ctx context.Context, routes ...hostapi.Handler) []hostapi.Handler {
	for i, h := range routes {
		routes[i].Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			requestCtx, cancel := context.WithCancel(r.Context())
			defer cancel()
			defer context.AfterFunc(ctx, cancel)()
			h.ServeHTTP(w, r.WithContext(requestCtx))
		})
	}
	return routes
}
