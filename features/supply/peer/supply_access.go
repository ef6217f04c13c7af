package peer

import (
	"net/http"
	"strings"

	"github.com/tripod-cluster/tripod/features/supply"
	"github.com/tripod-cluster/tripod/features/supply/intake"
)

// supplyAPI returns the whole API of the supply.
func (s *Server) supplyAPI() intake.Server {
	return intake.Server{Supply: s.Supply}
}

// restrictToReplication guards the supply's API on the network. It serves only peers, which may
// read and copy blobs but not change the catalog.
func restrictToReplication(isPeer func(*http.Request) bool, next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		route := r.Method + " " + strings.TrimPrefix(r.URL.Path, supply.Path)
		isReplication := r.Method == http.MethodGet || route == "POST offer" || strings.HasPrefix(route, "PUT blobs/")
		if !isReplication || !isPeer(r) {
			http.Error(w, "this port serves the supply's API only for replication between peers: run `controld supply` as root on a peer", http.StatusForbidden)
			return
		}
		next.ServeHTTP(w, r)
	})
}
