package certs

import (
	"context"

	"github.com/tripod-cluster/tripod/api/nodefeed"
)

// AddNodeSettings sets the CA bundle in s. It fails until this peer has adopted the CAs in the local store, because a node
// may already have those from another peer.
func (m *Manager) AddNodeSettings(_ context.Context, s *nodefeed.Settings) error {
	if err := m.Rotator.CheckAdopted(); err != nil {
		return err
	}
	trust, err := m.PKI.Trust()
	if err != nil {
		return err
	}
	s.Trust = &trust
	return nil
}
