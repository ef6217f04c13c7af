package autoscaling

import (
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/api/operation"
)

// ScaleDowns describes the nodes that the autoscaler is draining or shutting down.
func ScaleDowns(nodes []*corev1.Node) (found []operation.Status) {
	for _, node := range nodes {
		s := operation.Status{Kind: operation.ScaleDown, State: operation.Running}
		switch state, _ := StateOf(node); state.Phase {
		case Draining:
			s.Progress = "node " + node.Name + " is being drained"
			s.Cancel = "kubectl annotate node " + node.Name + " cluster-autoscaler.kubernetes.io/scale-down-disabled=true"
		case Stopping:
			s.Progress = "node " + node.Name + " is shutting down"
		default:
			continue
		}
		found = append(found, s)
	}
	slices.SortFunc(found, func(a, b operation.Status) int { return strings.Compare(a.Progress, b.Progress) })
	return found
}
