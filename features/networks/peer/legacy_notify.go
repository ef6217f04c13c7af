package peer

import (
	"context"
	"fmt"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/tripod-cluster/tripod/api/networks"
)

// podNetworkAnnotation is set on the default ServiceCIDR, because nodes of earlier releases fetch the
// cluster's networks whenever a ServiceCIDR changes. They do not read its value.
const podNetworkAnnotation, defaultServiceCIDR = "network.tripod.dev/pod-network", "kubernetes"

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
