package peer

import (
	"net/http"
	"strings"

	"github.com/tripod-cluster/tripod/features/supply"
	"github.com/tripod-cluster/tripod/features/supply/intake"
)

func (s *Server) hardened() bool { return s.Security().Hardened() }

// supplyAPI returns the whole API of the supply.
func (s *Server) supplyAPI() intake.Server {
	return intake.Server{Supply: s.Supply, Hardened: s.hardened}
}

// restrictToReplication guards the supply's API on the network. In a hardened cluster it serves only peers, which may
// read and copy blobs but not change the catalog.
func restrictToReplication(hardened func() bool, isPeer func(*http.Request) bool, next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		route := r.Method + " " + strings.TrimPrefix(r.URL.Path, supply.Path)
		isReplication := r.Method == http.MethodGet || route == "POST offer" || strings.HasPrefix(route, "PUT blobs/")
		if hardened() && (!isReplication || !isPeer(r)) {
			http.Error(w, "this port serves the supply's API only for replication between peers: run `controld supply` as root on a peer", http.StatusForbidden)
			return
		}
		next.ServeHTTP(w, r)
	})
}
