package peer

import (
	"context"

	"github.com/tripod-cluster/tripod/api/nodefeed"
)

// AddNodeSettings sets the cluster's CIDRs in s.
func (m *Manager) AddNodeSettings(ctx context.Context, s *nodefeed.Settings) error {
	n, err := m.currentNetworks(ctx)
	if err != nil {
		return err
	}
	s.Networks = &n
	return nil
}
