package nodeagent

import (
	"log/slog"

	v1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/nodeagent/cgroups"
	"github.com/tripod-cluster/tripod/nodeagent/cri"
	"github.com/tripod-cluster/tripod/nodeagent/node"
)

// qosCgroups maintains the cgroups above the pod level. Only the sync loop's goroutine uses it.
type qosCgroups struct {
	host    cri.Host
	cgroups podCgroups
	node    *node.Manager
	workers *podWorkers
	log     *slog.Logger

	lastUpdateFailed bool // the last update failed, and the failure was logged
}

// update sets the limits of the cgroup of all pods and of the Burstable QoS cgroup from the resources allocated to
// active pods, so that requests are honoured under contention. It always recomputes everything, because pods come and
// go and a previous noded may have set other values.
func (q *qosCgroups) update() {
	var burstableMilliCPU, memoryMin, memoryLow int64
	for _, p := range q.workers.allocatedPodsExcept("") {
		if q.host.Protect { // The kernel caps a pod's memory protection at that of its parent cgroups.
			l := q.host.PodLimits(p)
			memoryMin, memoryLow = memoryMin+l.MemoryMin, memoryLow+l.MemoryLow
		}
		if cri.QOS(p) == v1.PodQOSBurstable {
			cpu := requests(p)[v1.ResourceCPU]
			burstableMilliCPU += cpu.MilliValue()
		}
	}
	all := q.node.ForPods()
	cpu, memory := all[v1.ResourceCPU], all[v1.ResourceMemory]
	err := q.cgroups.EnsureClasses(cgroups.Classes{
		All:       cgroups.Limits{CPUShares: cri.Shares(cpu.MilliValue()), MemoryBytes: memory.Value(), SwapBytes: q.host.Swap, Pids: q.node.PIDsForPods(), MemoryMin: memoryMin, MemoryLow: memoryMin + memoryLow},
		Burstable: cgroups.Limits{CPUShares: cri.Shares(burstableMilliCPU), SwapBytes: q.host.Swap, MemoryLow: memoryLow},
	})
	if err != nil && !q.lastUpdateFailed {
		q.log.Warn("cannot update the QoS cgroups; retrying", "err", err)
	}
	q.lastUpdateFailed = err != nil
}
