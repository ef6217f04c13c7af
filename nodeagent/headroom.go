package nodeagent

import (
	"errors"
	"fmt"
	"slices"

	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"

	"github.com/tripod-cluster/tripod/nodeagent/cri"
	"github.com/tripod-cluster/tripod/nodeagent/node"
)

// sparePIDs is what the runtime needs in a pod to start a container or to run a probe.
const sparePIDs = 10

// KnowsUsage reports whether the agent has learned of its pods and of the runtime's disks, which CheckHeadroom needs.
func (a *Agent) KnowsUsage() bool {
	return a.loop.sources.initialPodListReceived.Load() && len(a.ImageDirs()) > 0
}

// CheckHeadroom returns an error if the pods of the node would not fit into these limits, or into podPIDs each.
func (a *Agent) CheckHeadroom(limits node.Limits, podPIDs int64) error {
	active := a.workers.allocatedPodsExcept("")
	requested := v1.ResourceList{v1.ResourcePods: *resource.NewQuantity(int64(len(active)), resource.DecimalSI)}
	for _, p := range active {
		for name, q := range requests(p) {
			sum := requested[name]
			sum.Add(q)
			requested[name] = sum
		}
	}
	return errors.Join(a.node.CheckHeadroom(limits, requested), a.checkPodPIDs(active, podPIDs))
}

// checkPodPIDs checks a limit that is lower than the current one, because the next start also gives it to running pods.
func (a *Agent) checkPodPIDs(active []*v1.Pod, limit int64) error {
	if current := a.cfg.PodPIDs; limit == 0 || current > 0 && limit >= current {
		return nil
	}
	var names []string
	for _, p := range active {
		if tasks, err := a.workers.deps.cgroups.Tasks(p.UID, cri.QOS(p)); err == nil && tasks+sparePIDs > limit { // A new pod has no cgroup yet.
			names = append(names, p.Namespace+"/"+p.Name)
		}
	}
	if len(names) == 0 {
		return nil
	}
	return fmt.Errorf("the pod %s could start no further process or thread with a limit of %d: choose a higher value", slices.Min(names), limit)
}
