package nodeagent

import (
	"context"
	"sync"
	"time"

	v1 "k8s.io/api/core/v1"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/tripod-cluster/tripod/nodeagent/cri"
	"github.com/tripod-cluster/tripod/nodeagent/parts"
	"github.com/tripod-cluster/tripod/nodeagent/pods"
)

const (
	pinningRetryInterval = 2 * time.Second
	unlimitedCPUQuota    = -1 // With 0, a running container would keep its current quota.
)

// pinningState tracks the cpusets applied to a pod's containers. It is not persisted: after a restart, noded applies
// all of them again.
type pinningState struct {
	appliedByContainer sync.Map // container name to appliedPinning

	// Only the worker's goroutine uses failedAt.
	failedAt time.Time // zero after a success
}

type appliedPinning struct {
	containerID string // container ID
	parts.Pinning
}

// containerResourcesWithPinning returns a container's CRI resources, including its CPU and NUMA pinning.
func (lc *limitCalculator) containerResourcesWithPinning(pod *v1.Pod, c *v1.Container, pin parts.Pinning) *runtimeapi.LinuxContainerResources {
	r := cri.ContainerResources(pod, c, lc.host)
	r.CpusetCpus, r.CpusetMems = pin.CPUs, pin.Memory
	if pin.Exclusive {
		r.CpuQuota = unlimitedCPUQuota // A quota could only throttle the container, which has no more CPUs than its limit.
	}
	return r
}

// updateCPUPinning updates the cpusets of running containers, because the shared CPU pool shrinks and grows while they
// run. A failure does not block the pod's other steps.
func (w *worker) updateCPUPinning(ctx context.Context, in pods.Input) {
	if in.Pod == nil || time.Since(w.pins.failedAt) < pinningRetryInterval {
		return
	}
	var failure error
	for _, c := range in.Containers {
		if c.State != pods.Running || in.Newest(c.Name).ID != c.ID {
			continue
		}
		want := appliedPinning{c.ID, w.deps.parts.Pinning(in.Pod, c.Name)}
		if applied, _ := w.pins.appliedByContainer.Load(c.Name); want.Pinning == (parts.Pinning{}) || applied == want {
			continue
		}
		pod := in.AsRuns(in.Pod) // Keep the current resources. A resize is a separate step.
		spec := containerOf(pod, c.Name)
		if spec == nil {
			continue
		}
		if err := w.deps.runtime.UpdateContainerResources(ctx, c.ID, &runtimeapi.ContainerResources{Linux: w.deps.limits.containerResourcesWithPinning(pod, spec, want.Pinning)}); err != nil {
			failure = err
			continue
		}
		w.pins.appliedByContainer.Store(c.Name, want)
	}
	if failure == nil || ctx.Err() != nil {
		w.pins.failedAt = time.Time{}
		return
	}
	if !w.pins.failedAt.IsZero() { // A single failure usually means that the container has just exited.
		w.log.Warn("cannot update the container's cpuset; retrying", "err", failure)
		w.recordWarningEvent(in.Pod, "FailedPinning", "Failed to pin a container to its assigned CPUs and NUMA nodes: "+failure.Error())
	}
	w.pins.failedAt = time.Now()
	time.AfterFunc(pinningRetryInterval, w.poke)
}
