package podgc

import (
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/client-go/tools/cache"

	"github.com/tripod-cluster/tripod/controllers/runtime"
	"github.com/tripod-cluster/tripod/internal/kube/podtable"
)

const endingValue = "ending"

// IndexPods adds the index of the pods that have terminated or are being deleted.
func IndexPods(pods cache.SharedIndexInformer) (runtime.Index[*corev1.Pod], error) {
	return runtime.NewRowIndex(pods, "ending", func(pod *podtable.Row) []string {
		if pod.DeletionTimestamp == nil && !pod.Terminal() {
			return nil
		}
		return []string{endingValue}
	})
}

// candidates returns the pods that plan might delete, without a scan of all pods.
func (c *controller) candidates(nodes map[string]*corev1.Node) []*corev1.Pod {
	pods := slices.DeleteFunc(c.endingPods.Get(endingValue), func(pod *corev1.Pod) bool {
		return pod.Spec.NodeName != "" && nodes[pod.Spec.NodeName] == nil // The loop below adds it.
	})
	for _, node := range c.podsByNode.Values() {
		if nodes[node] == nil {
			pods = append(pods, c.podsByNode.Get(node)...)
		}
	}
	return pods
}
