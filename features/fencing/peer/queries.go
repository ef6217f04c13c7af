package peer

import (
	"fmt"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/api/fencing"
	"github.com/tripod-cluster/tripod/api/machine"
	"github.com/tripod-cluster/tripod/features/fencing/fencingapi"
)

// Fenceable returns a function that reports whether a node would be fenced if it alone failed now.
func (m *Manager) Fenceable() func(node string) bool {
	current, _, err := m.leases.settings()
	if err != nil || !current.Enabled || !m.cachesSynced() {
		return func(string) bool { return false }
	}
	nodes, paused, available := m.allNodes(), m.checkPaused(), map[string]bool{}
	for _, n := range nodes {
		_, available[n.node.Name] = n.witness()
	}
	fenced, limit := fencedAndLimit(current, nodes)
	fenceable := make(map[string]bool, len(nodes))
	for _, n := range nodes {
		allowed := n.Lease.IsRevoked() || current.allowsRevoking(n.record) && fenced < limit && !paused
		fenceable[n.node.Name] = n.Lease.State == fencing.Fenced || allowed && hasRevocationQuorum(n.Lease, func(witness string) bool { return available[witness] })
	}
	return func(node string) bool { return fenceable[node] }
}

// ExemptPods returns the UIDs of the pods whose exemption a node has recorded in its lease.
func (m *Manager) ExemptPods() map[string]bool {
	if !m.cachesSynced() {
		return nil
	}
	exempt := map[string]bool{}
	for _, n := range m.allNodes() {
		for _, uid := range n.Lease.Exempt {
			exempt[uid] = true
		}
	}
	return exempt
}

// IsWitness reports whether the armed lease of a running node may depend on the named node.
func (m *Manager) IsWitness(node string) bool {
	current, _, err := m.leases.settings()
	if err != nil || !current.Enabled || !m.cachesSynced() {
		return err != nil || current.Enabled
	}
	return slices.ContainsFunc(m.allNodes(), func(n nodeLease) bool {
		return n.err != nil || current.allowsRevoking(n.record) && !machine.OffOnPurpose(n.node) && hasWitness(n.Lease, node)
	})
}

// Explain returns sentences on the fencing state of a node, for `controld why node`.
func (m *Manager) Explain(node *corev1.Node) string {
	current, _, err := m.leases.settings()
	if err != nil {
		return fmt.Sprintf("The fencing state is unknown: %v.", err)
	}
	n := m.leaseOf(node)
	s := describeNode(n, current)
	if s.State == fencingapi.FencingArmed && m.checkPaused() {
		return "The node would not be fenced now, because " + pauseReason + "."
	}
	text := "The node " + statePhrases[s.State]
	if s.Reason != "" {
		text += ": " + strings.TrimSuffix(s.Reason, ".")
	}
	switch {
	case s.State == fencingapi.FencingArmed && n.overdue():
		text += ". It has stopped contacting the peers, and will be fenced unless it renews its lease at " + strings.Join(s.Witnesses, ", ")
	case s.State == fencingapi.FencingArmed:
		text += ". It renews its lease at " + strings.Join(s.Witnesses, ", ")
	case s.State == fencingapi.FencingFenced && s.ExemptPods > 0:
		text += ". Its exempt pods were not deleted and may still be running"
	}
	return text + "."
}
