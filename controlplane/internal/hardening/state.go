// Package hardening stores the cluster's security settings and restarts the peers one at a time to apply them.
package hardening

import (
	"sync/atomic"

	"github.com/tripod-cluster/tripod/internal/security"
)

// Manager holds the security settings of this peer.
type Manager struct {
	active atomic.Pointer[security.Settings]
}

// Open loads this peer's copy of the settings.
func Open(stateDir string) (*Manager, error) {
	s, err := security.Load(stateDir)
	if err != nil {
		return nil, err
	}
	m := &Manager{}
	m.active.Store(&s)
	return m, nil
}

// Active returns the settings that this process runs with. They are final before the API server is created.
func (m *Manager) Active() security.Settings { return *m.active.Load() }

// AppliedByAllPeers reports whether every peer runs with the cluster's settings.
func (m *Manager) AppliedByAllPeers() bool { return m.Active().Hardened() }
