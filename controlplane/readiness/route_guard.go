package readiness

import (
	"net/http"

	"github.com/tripod-cluster/tripod/internal/hostapi"
)

// Guard is a hostapi.Middleware that refuses a request unless the store is in the state that its route needs.
func (s *StoreSync) Guard(route hostapi.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var err error
		switch route.Store {
		case hostapi.NeedsLoadedStore:
			err = s.WaitForInitialSync(r.Context())
		case hostapi.NeedsQuorum:
			err = s.WaitUntilCurrent(r.Context())
		}
		if err != nil {
			route.Errors.Write(w, hostapi.WithStatus(http.StatusServiceUnavailable, err))
			return
		}
		route.ServeHTTP(w, r)
	})
}
