package hardening

import (
	"context"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/api/peerapi"
	"github.com/tripod-cluster/tripod/api/security"
	"github.com/tripod-cluster/tripod/features/security/securityapi"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

// Routes returns the routes of `controld harden`, and those that other hosts call.
func (m *Manager) Routes() []hostapi.Handler {
	return []hostapi.Handler{
		hostapi.Handle(peerapi.SecurityRoute, hostapi.NoRequest(m.recordForNodes)),
		hostapi.Handle(securityapi.HardenRoute, m.harden),
		hostapi.Handle(securityapi.SecurityRoute, func(ctx context.Context, _ hostapi.None) (peer.SecurityStatus, error) {
			if err := m.catchUp(ctx); err != nil {
				return peer.SecurityStatus{}, err
			}
			return m.Status()
		}),
	}
}

// recordForNodes returns the cluster's settings to a node. The read is linearizable, because a stale response would
// take protections away from the node.
func (m *Manager) recordForNodes(ctx context.Context) (security.Record, error) {
	var s security.Settings
	err := m.catchUp(ctx)
	if err == nil {
		s, _, err = m.stored()
	}
	return m.nodeRecord(s), err
}
