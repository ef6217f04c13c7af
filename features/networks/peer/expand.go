package peer

import (
	"context"
	"fmt"
	"strings"

	"github.com/tripod-cluster/tripod/api/networks"
	"github.com/tripod-cluster/tripod/features/security/securityapi"
)

// expandPods writes larger pod networks to the sealed document. It is idempotent.
func (m *Manager) expandPods(ctx context.Context, pods networks.Ranges) error {
	grow := func(current networks.Networks) (networks.Networks, error) { return current.ExpandPods(pods) }
	return m.change(ctx, grow, m.validateExpansion)
}

// validateExpansion rejects pod networks that some host cannot apply, or whose new addresses are in use.
func (m *Manager) validateExpansion(ctx context.Context, current, expanded networks.Networks) error {
	peers, err := m.peerStates(ctx)
	if err != nil {
		return err
	}
	nodes, err := m.NodeCertificates(ctx)
	if err != nil {
		return err
	}
	if err := checkHostsCanExpand(peers, nodes, current); err != nil {
		return err
	}
	used, err := m.usedRanges(ctx)
	if err != nil {
		return fmt.Errorf("find the addresses in use: %w", err)
	}
	return used.checkExpansion(current.Pods, expanded.Pods)
}

// checkHostsCanExpand returns an error if a host would not follow the change.
func checkHostsCanExpand(peers []peerState, nodes []securityapi.Certificates, current networks.Networks) error {
	var behind []string
	for _, s := range peers {
		if !s.reachable {
			behind = append(behind, "peer "+s.name)
		}
	}
	for _, n := range nodes {
		if n.Certificates == nil { // It runs kubelet, or its noded has not started yet.
			behind = append(behind, "node "+n.Name)
		}
	}
	if len(behind) > 0 {
		return fmt.Errorf("these hosts are down or do not run noded, so they cannot expand the pod network: %s: start them, or remove them, then run this again", strings.Join(behind, ", "))
	}
	return checkRolloutFinished(peers, current)
}

// checkRolloutFinished returns an error while an earlier change is being applied, because two peers could then restart at once.
func checkRolloutFinished(peers []peerState, current networks.Networks) error {
	for _, s := range peers {
		if !s.networks.Equal(current) {
			return fmt.Errorf("peer %s does not serve the current networks yet: wait until `controld networks` lists no peer, then run this again", s.name)
		}
	}
	return nil
}
