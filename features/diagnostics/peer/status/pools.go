package status

import (
	"context"
	"slices"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/tripod-cluster/tripod/api/disks"
	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/controlplane/feature"
	"github.com/tripod-cluster/tripod/internal/kube/poolproblem"
)

// poolWarnings returns the problems that the leader has found in the storage pools of the Ready nodes.
func (c *Collector) poolWarnings(ctx context.Context, nodes []peer.NodeStatus) (warnings []health.Warning) {
	const subject = "the storage pools"
	client, err := c.API.Client()
	if err != nil {
		return []health.Warning{feature.Unchecked("", subject, err)}
	}
	selector := metav1.ListOptions{LabelSelector: poolproblem.Key, ResourceVersion: "0"}
	list, err := client.StorageV1().CSIStorageCapacities(metav1.NamespaceSystem).List(ctx, selector)
	if err != nil {
		return []health.Warning{feature.Unchecked("", subject, err)}
	}
	for _, capacity := range list.Items {
		if capacity.NodeTopology == nil {
			continue
		}
		node := capacity.NodeTopology.MatchLabels[disks.TopologyKey]
		warning := health.Newf(health.StoragePoolFailing, node, "on node %s, %s", node, poolproblem.Message(&capacity))
		warning.Subject = capacity.Labels[poolproblem.Key]
		isReady := slices.ContainsFunc(nodes, func(n peer.NodeStatus) bool { return n.Name == node && n.Ready == string(corev1.ConditionTrue) })
		if isReady && !slices.Contains(warnings, warning) { // A pool has one object for each of its classes.
			warnings = append(warnings, warning)
		}
	}
	return warnings
}
