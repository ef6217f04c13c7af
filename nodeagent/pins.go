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
	pinAgainAfter = 2 * time.Second
	noQuota       = -1 // 0 would leave a running container the one that it has
)

// pins is where the runtime was told to keep a pod's containers. The next noded tells it all again.
type pins struct {
	told sync.Map // container name to pinned

	// For the worker's goroutine alone.
	failed time.Time // zero after a success
}

type pinned struct {
	id string // of the container's instance
	parts.Pinning
}

// resources are a container's share of the host, and its place there.
func (a *Agent) resources(pod *v1.Pod, c *v1.Container, pin parts.Pinning) *runtimeapi.LinuxContainerResources {
	r := cri.ContainerResources(pod, c, a.host)
	r.CpusetCpus, r.CpusetMems = pin.CPUs, pin.Memory
	if pin.Exclusive {
		r.CpuQuota = noQuota // it could only throttle: the container has no more CPUs than its limit
	}
	return r
}

// pin moves running containers to where they are to be: the shared pool shrinks and grows under them. A failure holds up
// nothing else of the pod.
func (w *worker) pin(ctx context.Context, in pods.Input) {
	if in.Pod == nil || time.Since(w.pins.failed) < pinAgainAfter {
		return
	}
	var failure error
	for _, c := range in.Containers {
		if c.State != pods.Running || in.Newest(c.Name).ID != c.ID {
			continue
		}
		want := pinned{c.ID, w.a.parts.Pinning(in.Pod, c.Name)}
		if told, _ := w.pins.told.Load(c.Name); want.Pinning == (parts.Pinning{}) || told == want {
			continue
		}
		pod := in.AsRuns(in.Pod) // a resize takes its own steps
		spec := containerOf(pod, c.Name)
		if spec == nil {
			continue
		}
		if err := w.a.runtime.UpdateContainerResources(ctx, c.ID, &runtimeapi.ContainerResources{Linux: w.a.resources(pod, spec, want.Pinning)}); err != nil {
			failure = err
			continue
		}
		w.pins.told.Store(c.Name, want)
	}
	if failure == nil || ctx.Err() != nil {
		w.pins.failed = time.Time{}
		return
	}
	if !w.pins.failed.IsZero() { // once, it is a container that has just ended
		w.log.Warn("container not moved to its CPUs, will try again", "err", failure)
		w.warn(in.Pod, "FailedPinning", "A container is not on the CPUs and memory that it is to be on: "+failure.Error())
	}
	w.pins.failed = time.Now()
	time.AfterFunc(pinAgainAfter, w.poke)
}
