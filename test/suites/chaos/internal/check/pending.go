package check

import (
	"slices"
	"time"

	"github.com/tripod-cluster/tripod/test/suites/chaos/internal/history"
)

// maxPendingDuration is how long a pod that fits a node may stay unscheduled while the API answers.
const maxPendingDuration = 2 * time.Minute

// podsPendingTooLong finds pods that fitted a node for maxPendingDuration and were not scheduled.
func podsPendingTooLong(h *history.History) (found []Violation) {
	pending := sustainedConditionTracker[history.Pod]{limit: maxPendingDuration}
	for _, sample := range h.APISamples {
		for _, pod := range pending.observe(sample.Ended, schedulablePods(sample)) {
			found = append(found, newViolation(sample.Ended, "pod %s has fitted a node for %v and is not scheduled", pod.Name, maxPendingDuration))
		}
	}
	return found
}

// currentPendingPods finds unscheduled pods that fit a node in the latest sample.
func currentPendingPods(h *history.History) (found []Violation) {
	if len(h.APISamples) == 0 {
		return nil
	}
	sample := h.APISamples[len(h.APISamples)-1]
	for _, pod := range schedulablePods(sample) {
		found = append(found, newViolation(sample.Ended, "pod %s fits a node and is not scheduled", pod.Name))
	}
	return found
}

// schedulablePods returns the unscheduled pods that fit a node. Only CPU and volumes restrict the workloads' pods.
func schedulablePods(sample history.APISample) (pods []history.Pod) {
	requested := map[string]int64{}
	for _, pod := range sample.Pods {
		if !pod.Finished {
			requested[pod.Node] += pod.MilliCPU
		}
	}
	for _, pod := range sample.Pods {
		if pod.Node == "" && !pod.Finished && !pod.AwaitsVolume && slices.ContainsFunc(sample.Nodes, func(node history.Node) bool {
			return node.Schedulable && (pod.VolumeNode == "" || pod.VolumeNode == node.Name) && requested[node.Name]+pod.MilliCPU <= node.AllocatableMilliCPU
		}) {
			pods = append(pods, pod)
		}
	}
	return pods
}
