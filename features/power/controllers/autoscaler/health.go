package autoscaler

import (
	corev1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/api/autoscaling"
	"github.com/tripod-cluster/tripod/api/machine"
	"github.com/tripod-cluster/tripod/internal/kube/kubenode"
)

// The cluster is unhealthy if its unready nodes exceed both of these limits, which are upstream's.
const (
	toleratedUnreadyNodes   = 3
	toleratedUnreadyPercent = 45
)

// nodeCounts has the JSON form that the status ConfigMap uses.
type nodeCounts struct {
	Total        int `json:"total"`
	Ready        int `json:"ready"`
	NotStarted   int `json:"notStarted"`
	Suspended    int `json:"suspended"`
	BeingDeleted int `json:"beingDeleted,omitempty"`
	Unready      struct {
		Total int `json:"total"`
	} `json:"unready"`
}

func countNodes(nodes []*corev1.Node) nodeCounts {
	counts := nodeCounts{Total: len(nodes)}
	for _, node := range nodes {
		switch state, _ := autoscaling.StateOf(node); {
		case state.Phase == autoscaling.Starting:
			counts.NotStarted++
		case state.Phase == autoscaling.Draining, state.Phase == autoscaling.Stopping:
			counts.BeingDeleted++
		case machine.OffOnPurpose(node):
			counts.Suspended++
		case kubenode.IsReady(node):
			counts.Ready++
		default:
			counts.Unready.Total++
		}
	}
	return counts
}

func (c nodeCounts) healthy() bool {
	return c.Unready.Total <= toleratedUnreadyNodes || 100*c.Unready.Total <= toleratedUnreadyPercent*(c.Total-c.Suspended)
}
