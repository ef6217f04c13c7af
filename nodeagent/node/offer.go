package node

import (
	"maps"

	v1 "k8s.io/api/core/v1"
)

// offer puts the extended resources that this node has itself over those that the Node says.
func (m *Manager) offer(s *v1.NodeStatus) {
	if m.cfg.Offer == nil {
		return
	}
	capacity, allocatable := m.cfg.Offer(s.Capacity)
	maps.Copy(s.Capacity, capacity)
	maps.Copy(s.Allocatable, allocatable)
}
