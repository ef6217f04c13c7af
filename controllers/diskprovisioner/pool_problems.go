package diskprovisioner

import (
	"fmt"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/api/disks"
	"github.com/tripod-cluster/tripod/api/health"
)

// warnPodsOfPoolProblems records an Event on each pod that uses a volume in a pool with a problem, such as a full disk.
// The pod's own errors would suggest that its volume is full or damaged.
func (c *controller) warnPodsOfPoolProblems(node string, pools []disks.Pool) {
	for _, pool := range pools {
		if pool.Message == "" {
			continue
		}
		for _, volume := range c.volumesByNode.Get(node) {
			claim := volume.Spec.ClaimRef
			if claim == nil || !strings.HasPrefix(volume.Spec.CSI.VolumeHandle, disks.Handle(pool.Name, "")) {
				continue
			}
			message := fmt.Sprintf("PVC %s on node %s: %.1000s", claim.Name, node, health.Printable(pool.Message))
			for _, pod := range c.pods.Naming(claim.Namespace, claim.Name) {
				if pod.Spec.NodeName == node {
					c.events.RecordTopic(pod, "pool of "+claim.Name, corev1.EventTypeWarning, "StoragePoolFailing", message)
				}
			}
		}
	}
}
