package coordinator

import (
	"maps"
	"slices"

	corev1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/internal/ceph/cephnode"
)

// nodeForCeph returns the node that backs up a volume on Ceph, or "". It prefers a node on which a pod uses the volume, so that
// hooks run. Of several, it takes the first by name, so that volumes which the same pods share go to one node.
func (in inventory) nodeForCeph(v *volume) string {
	var users []string
	for _, pod := range in.pods {
		if pod.Phase != corev1.PodRunning || !v.usedBy(pod) {
			continue
		}
		if node := in.nodes[pod.NodeName]; node != nil && cephnode.HasClient(node) && !isDown(node) {
			users = append(users, pod.NodeName)
		}
	}
	if len(users) > 0 {
		return slices.Min(users)
	}
	return cephnode.PickClient(slices.Collect(maps.Values(in.nodes)), v.UID)
}
