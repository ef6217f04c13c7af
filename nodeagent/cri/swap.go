package cri

import (
	"os"

	v1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/nodeagent/pods"
)

// swap is how many bytes a container may have in swap, by the rules of KEP-2400: the same part of it as it requests of the
// host's memory. Who was promised all that it may use has none, and neither has who was promised nothing.
func (h Host) swap(pod *v1.Pod, c *v1.Container) int64 {
	request := c.Resources.Requests.Memory().Value()
	if h.Swap == 0 || request > h.Memory || request == c.Resources.Limits.Memory().Value() || QOS(pod) != v1.PodQOSBurstable ||
		pods.Static(pod) || pod.Spec.Priority != nil && *pod.Spec.Priority >= systemCriticalPriority {
		return 0
	}
	return int64(float64(request)/float64(h.Memory)*float64(h.Swap)) &^ int64(os.Getpagesize()-1)
}

// podSwap is that of all containers of a pod. It also holds those that were started under another setting.
func (h Host) podSwap(pod *v1.Pod) (sum int64) {
	for _, list := range [][]v1.Container{pod.Spec.InitContainers, pod.Spec.Containers} {
		for i := range list {
			sum += h.swap(pod, &list[i])
		}
	}
	return sum
}
