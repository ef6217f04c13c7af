package node

import (
	"cmp"
	"fmt"
	"strings"

	v1 "k8s.io/api/core/v1"
)

// Pressures returns one message for each pressure condition that is True in the Node's status, with the amount that is
// free now.
func (m *Manager) Pressures() []string {
	m.mu.Lock()
	n := m.node
	m.mu.Unlock()
	if n == nil {
		return nil
	}
	var out []string
	for _, p := range pressureConditions {
		if c := condition(&n.Status, p.condType); c != nil && c.Status == v1.ConditionTrue {
			out = append(out, fmt.Sprintf("%s: %s; now free: %s: new pods wait until the pressure has been gone for %s", p.condType, c.Message, cmp.Or(describeFreeResources(m.readSignals(p.condType)), "not known"), m.transitionPeriod()))
		}
	}
	return out
}

// describeFreeResources formats readings. A file system that holds several directories is listed once.
func describeFreeResources(readings []Reading) string {
	var out []string
	seen := map[string]bool{}
	for i, r := range readings {
		s := fmt.Sprintf("%d of %d MiB", r.Left>>20, r.All>>20)
		switch r.Resource {
		case Inodes:
			continue
		case PIDs:
			s = fmt.Sprintf("%d of %d", r.Left, r.All)
		}
		if i+1 < len(readings) && readings[i+1].Resource == Inodes {
			s += fmt.Sprintf(" and %d of %d inodes", readings[i+1].Left, readings[i+1].All)
		}
		if seen[s] {
			continue
		}
		seen[s] = true
		switch {
		case r.Pods:
			s += " for pods"
		case r.Dir != "":
			s += " on the file system of " + r.Dir
		}
		out = append(out, s)
	}
	return strings.Join(out, ", ")
}
