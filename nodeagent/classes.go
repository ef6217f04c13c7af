package nodeagent

import (
	v1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/nodeagent/cgroups"
	"github.com/tripod-cluster/tripod/nodeagent/cri"
)

// classes shares the host among the classes of pods, by what those that are here were
// granted: what one asks for is there also when others want all. It sees to the whole
// again and again, since pods come and go, and an earlier noded shared otherwise.
func (a *Agent) classes() {
	var burstable, least, low int64
	for _, p := range a.allocated("") {
		if a.host.Protect { // the kernel protects no more of a pod than of all above it
			l := a.host.PodLimits(p)
			least, low = least+l.MemoryMin, low+l.MemoryLow
		}
		if cri.QOS(p) == v1.PodQOSBurstable {
			cpu := requests(p)[v1.ResourceCPU]
			burstable += cpu.MilliValue()
		}
	}
	all := a.node.ForPods()
	cpu, memory := all[v1.ResourceCPU], all[v1.ResourceMemory]
	err := a.cgroups.EnsureClasses(cgroups.Classes{
		All:       cgroups.Limits{CPUShares: cri.Shares(cpu.MilliValue()), MemoryBytes: memory.Value(), SwapBytes: a.host.Swap, Pids: a.node.PIDsForPods(), MemoryMin: least, MemoryLow: least + low},
		Burstable: cgroups.Limits{CPUShares: cri.Shares(burstable), SwapBytes: a.host.Swap, MemoryLow: low},
	})
	if err != nil && !a.misshared {
		a.cfg.Logger.Warn("the host is not shared among pods as it shall be, will try again", "err", err)
	}
	a.misshared = err != nil
}
