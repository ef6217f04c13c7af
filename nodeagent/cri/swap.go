package cri

import (
	"os"

	v1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/nodeagent/pods"
)

// swapLimit returns a container's swap limit in bytes, following KEP-2400: its share of swap equals its requested share
// of the host's memory. A container gets no swap if it has no memory request or its request equals its limit.
func (h Host) swapLimit(pod *v1.Pod, c *v1.Container) int64 {
	request := c.Resources.Requests.Memory().Value()
	if h.Swap == 0 || request > h.Memory || request == c.Resources.Limits.Memory().Value() || QOS(pod) != v1.PodQOSBurstable ||
		pods.Static(pod) || pod.Spec.Priority != nil && *pod.Spec.Priority >= systemCriticalPriority {
		return 0
	}
	return int64(float64(request)/float64(h.Memory)*float64(h.Swap)) &^ int64(os.Getpagesize()-1)
}

// podSwapLimit returns the sum of the containers' swap limits. The pod's limit also constrains containers that were
// started with a different swap setting.
func (h Host) podSwapLimit(pod *v1.Pod) (sum int64) {
	for _, list := range [][]v1.Container{pod.Spec.InitContainers, pod.Spec.Containers} {
		for i := range list {
			sum += h.swapLimit(pod, &list[i])
		}
	}
	return sum
}
