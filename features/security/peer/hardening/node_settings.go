package hardening

import (
	"context"

	"github.com/tripod-cluster/tripod/api/nodefeed"
	"github.com/tripod-cluster/tripod/api/security"
)

// AddNodeSettings sets the security settings in s, from the local store.
func (m *Manager) AddNodeSettings(_ context.Context, s *nodefeed.Settings) error {
	stored, _, err := m.stored()
	if err != nil {
		return err
	}
	s.Security = new(m.nodeRecord(stored))
	return nil
}

func (m *Manager) nodeRecord(s security.Settings) security.Record {
	record := security.NewRecord(s)
	record.PeersPending = s.Hardened() && !m.AppliedByAllPeers()
	return record
}
