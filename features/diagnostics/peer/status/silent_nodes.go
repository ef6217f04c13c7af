package status

import (
	"context"
	"slices"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/sets"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/controlplane/feature"
)

// markSilentNodes sets the readiness of an unreachable node to Unknown if it has sent no heartbeat since this peer's start.
// After a recovery or an outage, its Ready condition may be long outdated.
func (c *Collector) markSilentNodes(ctx context.Context, nodes []peer.NodeStatus) []health.Warning {
	if !slices.ContainsFunc(nodes, func(n peer.NodeStatus) bool { return n.Unreachable != "" }) {
		return nil
	}
	const subject = "the heartbeats of the unreachable nodes"
	client, err := c.API.Client()
	if err != nil {
		return []health.Warning{feature.Unchecked("", subject, err)}
	}
	leases, err := client.CoordinationV1().Leases(corev1.NamespaceNodeLease).List(ctx, metav1.ListOptions{ResourceVersion: "0"})
	if err != nil {
		return []health.Warning{feature.Unchecked("", subject, err)}
	}
	heard := sets.New[string]()
	for _, lease := range leases.Items {
		if renewed := lease.Spec.RenewTime; renewed != nil && renewed.After(c.started) {
			heard.Insert(lease.Name)
		}
	}
	for i, n := range nodes {
		if n.Unreachable != "" && !heard.Has(n.Name) {
			nodes[i].Ready, nodes[i].Reason = string(corev1.ConditionUnknown), "NoHeartbeat"
		}
	}
	return nil
}
