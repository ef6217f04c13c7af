package hardening

import (
	"context"
	"net/http"

	"github.com/tripod-cluster/tripod/controlplane/internal/peerhttp"
	"github.com/tripod-cluster/tripod/controlplane/peer"
	"github.com/tripod-cluster/tripod/internal/hostapi"
	"github.com/tripod-cluster/tripod/internal/security"
)

// Routes returns the routes of `controld harden`.
func (m *Manager) Routes() []hostapi.Handler {
	return []hostapi.Handler{
		hostapi.Handle(peer.HardenRoute, m.harden),
		hostapi.Handle(peer.SecurityRoute, func(ctx context.Context, _ hostapi.None) (peer.SecurityStatus, error) {
			if err := m.catchUp(ctx); err != nil {
				return peer.SecurityStatus{}, err
			}
			return m.Status()
		}),
	}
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
