package hardening

import (
	"encoding/json"
	"fmt"
	"net/http"

	"github.com/tripod-cluster/tripod/controlplane/internal/peerhttp"
	"github.com/tripod-cluster/tripod/controlplane/peer"
	"github.com/tripod-cluster/tripod/internal/security"
)

// RegisterAdmin registers the admin routes of `controld harden`.
func (m *Manager) RegisterAdmin(mux *http.ServeMux) {
	mux.HandleFunc("GET /v1/security", func(w http.ResponseWriter, r *http.Request) {
		var s peer.SecurityStatus
		err := m.catchUp(r.Context())
		if err == nil {
			s, err = m.Status()
		}
		peerhttp.Reply(w, s, err)
	})
	mux.HandleFunc("POST /v1/security", func(w http.ResponseWriter, r *http.Request) {
		var q peer.HardenRequest
		if err := json.NewDecoder(http.MaxBytesReader(w, r.Body, 4096)).Decode(&q); err != nil {
			peer.WriteRefusal(w, http.StatusBadRequest, fmt.Errorf("read request: %w", err))
			return
		}
		result, err := m.harden(r.Context(), q)
		peerhttp.Reply(w, result, err)
	})
}

// ServeSettings returns the cluster's settings to a node. The read is linearizable, because a stale response would
// take protections away from the node.
func (m *Manager) ServeSettings(w http.ResponseWriter, r *http.Request) {
	var s security.Settings
	err := m.catchUp(r.Context())
	if err == nil {
		s, _, err = m.stored()
	}
	record := security.NewRecord(s)
	record.PeersPending = s.Hardened() && !m.AppliedByAllPeers()
	peerhttp.Reply(w, record, err)
}
