package volumes

import (
	"context"
	"fmt"

	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/component-helpers/storage/volume"
)

// checkNodeAffinity verifies that a PersistentVolume's nodeAffinity matches the pod's node. A pod can bypass the
// scheduler, and the same path may exist on this host with different data.
func (m *Manager) checkNodeAffinity(ctx context.Context, pod *v1.Pod, pv *v1.PersistentVolume) error {
	if pv.Spec.NodeAffinity == nil {
		return nil
	}
	node, err := m.client.CoreV1().Nodes().Get(ctx, pod.Spec.NodeName, metav1.GetOptions{})
	if err != nil {
		return fmt.Errorf("get the node to check the nodeAffinity of PersistentVolume %s: %w", pv.Name, err)
	}
	if err := volume.CheckNodeAffinity(pv, node.Labels); err != nil {
		return fmt.Errorf("PersistentVolume %s is not on node %s according to its nodeAffinity: %w", pv.Name, node.Name, err)
	}
	return nil
}
