package metricsapi

import (
	"math"
	"time"

	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
)

const (
	// minCPURateWindow is the shortest window that gives a meaningful CPU rate. It covers several CFS quota periods.
	minCPURateWindow = time.Second
	// maxReportDelay is how long a container may run before its node reports it.
	maxReportDelay = 10 * time.Second
	// maxCores is more than any host has, and keeps nanocores from overflowing.
	maxCores = 1e6
)

// usage is the CPU and memory usage of a container or node.
type usage struct {
	nanoCores, memoryBytes int64
	window                 time.Duration // the time over which nanoCores is averaged
	startedAt              time.Time     // from the node's clock; zero if not reported
}

func (u usage) resourceList() v1.ResourceList {
	return v1.ResourceList{v1.ResourceCPU: *resource.NewScaledQuantity(u.nanoCores, resource.Nano), v1.ResourceMemory: *resource.NewQuantity(u.memoryBytes, resource.BinarySI)}
}

// usageBetween computes the usage between two samples of a node. A container that started between them gets its
// lifetime average, once it has run for minCPURateWindow.
func usageBetween(before, now *sample) map[containerKey]usage {
	// The node's timestamps are more precise, but its clock may jump. Our monotonic clock gives these bounds for the
	// window.
	lower, upper := now.requestedAt.Sub(before.receivedAt), now.receivedAt.Sub(before.requestedAt)
	out := make(map[containerKey]usage, len(now.byContainer))
	for s, c := range now.byContainer {
		if !c.hasCPU || !c.hasMemory {
			continue
		}
		previous := before.byContainer[s]
		cpu, window := c.cpu-previous.cpu, min(max(c.measuredAt.Sub(previous.measuredAt), lower), upper)
		restarted := cpu < 0 || !c.startedAt.IsZero() && !previous.startedAt.IsZero() && !c.startedAt.Equal(previous.startedAt)
		if !previous.hasCPU || restarted {
			if cpu, window = c.cpu, c.measuredAt.Sub(c.startedAt); c.startedAt.IsZero() || window > upper+maxReportDelay {
				continue
			}
		}
		if window >= minCPURateWindow {
			out[s] = usage{int64(math.Round(min(cpu/window.Seconds(), maxCores) * 1e9)), int64(c.memory), window.Round(time.Millisecond), c.startedAt}
		}
	}
	return out
}
