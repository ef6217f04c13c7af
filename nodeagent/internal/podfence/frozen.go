package podfence

// FrozenPods returns how many pods are frozen because the lease has expired.
func (m *Manager) FrozenPods() int {
	m.mu.Lock()
	defer m.mu.Unlock()
	if !m.status.Blocked || m.status.Cleanup != "" {
		return 0
	}
	return m.status.FencedPods
}
