package controlplane

import (
	"net/http"
	"strings"

	"github.com/tripod-cluster/tripod/controlplane/internal/readiness"
	"github.com/tripod-cluster/tripod/controlplane/peer"
	"github.com/tripod-cluster/tripod/supply"
)

// unguardedRoutes are the admin routes that requireSyncedStore lets through.
var unguardedRoutes = map[string]bool{
	// These report or change the state of Raft itself, and are needed when there is no quorum.
	"/v1/status": true, "/v1/step-down": true, "/v1/agree": true, "/v1/follow": true, peer.ReaddressPath: true,
	// These go through the Kubernetes API, which starts only when the store has caught up.
	"/v1/why": true, "/v1/token": true, "/v1/applications": true,
	// These make their own check, so that they can offer a local result.
	"/v1/snapshots": true, "/v1/certificates": true,
	// These change nothing, and report on what they can reach.
	"/v1/doctor": true, "/v1/report": true,
	// A UPS must be able to power the site off without a quorum.
	peer.PoweroffPath: true,
}

// requireSyncedStore protects the admin socket: reads need a loaded store, and changes a current one. New routes are
// guarded unless they are added to unguardedRoutes.
func requireSyncedStore(s *readiness.StoreSync, next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var err error
		isSupply := strings.HasPrefix(r.URL.Path, supply.Path)
		switch {
		case unguardedRoutes[r.URL.Path]:
		case r.Method == http.MethodGet, isSupply: // the supply gets a read index before it changes its catalog
			err = s.WaitForInitialSync(r.Context())
		default:
			err = s.WaitUntilCurrent(r.Context())
		}
		switch {
		case err == nil:
			next.ServeHTTP(w, r)
		case isSupply: // its client expects plain text
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
		default:
			peer.WriteRefusal(w, http.StatusServiceUnavailable, err)
		}
	})
}
