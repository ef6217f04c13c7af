package peer

import (
	"cmp"
	"context"
	"slices"

	corev1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/features/console/consoleapi"
)

// nodeSummary is the part of a host's row that depends only on its Node.
type nodeSummary struct {
	row                            consoleapi.Host
	milliCPU, memoryBytes, maxPods int64
}

func summarizeNode(node *corev1.Node) *nodeSummary {
	row := consoleapi.Host{Name: node.Name, Cordoned: node.Spec.Unschedulable, Rack: cmp.Or(node.Labels[rackLabel], node.Labels[corev1.LabelTopologyZone])}
	row.State, row.Level = nodeState(node)
	for _, address := range node.Status.Addresses {
		if address.Type == corev1.NodeInternalIP && row.Address == "" {
			row.Address = address.Address
		}
	}
	capacity := node.Status.Capacity
	return &nodeSummary{row: row, milliCPU: capacity.Cpu().MilliValue(), memoryBytes: capacity.Memory().Value(), maxPods: capacity.Pods().Value()}
}

type nodeSummaries struct {
	// byObject finds an unchanged Node by its address, because the informer replaces a Node that changes.
	byObject map[*corev1.Node]*nodeSummary
	// sorted is in the order of the racks, and then of the names.
	sorted []*nodeSummary
}

func (s Sources) readNodeSummaries(_ context.Context, _ none, previous nodeSummaries) (nodeSummaries, error) {
	nodes, err := s.nodes()
	if err != nil {
		return nodeSummaries{}, err
	}
	current := nodeSummaries{byObject: make(map[*corev1.Node]*nodeSummary, len(nodes)), sorted: make([]*nodeSummary, len(nodes))}
	for i, node := range nodes {
		summary := previous.byObject[node]
		if summary == nil {
			summary = summarizeNode(node)
		}
		current.byObject[node], current.sorted[i] = summary, summary
	}
	slices.SortFunc(current.sorted, func(x, y *nodeSummary) int {
		if x.row.Rack != y.row.Rack {
			return cmp.Compare(x.row.Rack, y.row.Rack)
		}
		return cmp.Compare(x.row.Name, y.row.Name)
	})
	return current, nil
}
