package node

import (
	"cmp"
	"fmt"
	"strings"

	v1 "k8s.io/api/core/v1"
)

// Pressures says what runs short on this node, as the cluster was told it, and what is free now: one text for each
// condition that is True.
func (m *Manager) Pressures() []string {
	m.mu.Lock()
	n := m.node
	m.mu.Unlock()
	if n == nil {
		return nil
	}
	var out []string
	for _, p := range pressures {
		if c := condition(&n.Status, p.of); c != nil && c.Status == v1.ConditionTrue {
			out = append(out, fmt.Sprintf("%s: %s; now free: %s: new pods wait until there has been enough for %s", p.of, c.Message, cmp.Or(free(m.read(p.of)), "not known"), m.pressureLasts()))
		}
	}
	return out
}

// free puts readings into words; a file system that several directories are on is named once.
func free(readings []Reading) string {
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
