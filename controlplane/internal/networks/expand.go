package networks

import (
	"context"
	"fmt"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/tripod-cluster/tripod/controlplane/peer"
	"github.com/tripod-cluster/tripod/networks"
)

// podNetworkAnnotation is set on the default ServiceCIDR, because nodes, including those of earlier releases, fetch the
// cluster's networks whenever a ServiceCIDR changes. They do not read its value.
const podNetworkAnnotation, defaultServiceCIDR = "network.tripod.dev/pod-network", "kubernetes"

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
	if err := used.checkExpansion(current.Pods, expanded.Pods); err != nil {
		return err
	}
	return m.notifyNodes(ctx, expanded, metav1.DryRunAll)
}

// checkHostsCanExpand returns an error if a host would not follow the change. An older leader would even undo it.
func checkHostsCanExpand(peers []peerState, nodes []peer.Certificates, current networks.Networks) error {
	var behind []string
	for _, s := range peers {
		if !s.reachable || !s.canExpand {
			behind = append(behind, "peer "+s.name)
		}
	}
	for _, n := range nodes {
		if n.Certificates == nil { // Nodes of the first release report no certificates.
			behind = append(behind, "node "+n.Name)
		}
	}
	if len(behind) > 0 {
		return fmt.Errorf("these hosts are down or run a version that cannot expand the pod network: %s: start and upgrade them, or remove them, then run this again", strings.Join(behind, ", "))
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

// notifyNodes makes the nodes fetch the cluster's networks.
func (m *Manager) notifyNodes(ctx context.Context, n networks.Networks, dryRun ...string) error {
	client, err := m.Client()
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	patch := fmt.Appendf(nil, `{"metadata":{"annotations":{%q:%q}}}`, podNetworkAnnotation, n.Pods)
	if _, err := client.NetworkingV1().ServiceCIDRs().Patch(ctx, defaultServiceCIDR, types.MergePatchType, patch, metav1.PatchOptions{DryRun: dryRun}); err != nil {
		return fmt.Errorf("annotate the ServiceCIDR %s to notify the nodes: %w", defaultServiceCIDR, err)
	}
	return nil
}

// notifyNodesOfExpansion notifies the nodes if n has a larger pod network than this process. A peer does so before it
// restarts, so that nodes learn of the new addresses before a leader assigns them.
func (m *Manager) notifyNodesOfExpansion(ctx context.Context, n networks.Networks) error {
	own, err := m.Identity.Cluster.Networks()
	if err != nil || own.With(n).Equal(own) {
		return err
	}
	return m.notifyNodes(ctx, n)
}
