package hardware

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	v1 "k8s.io/api/core/v1"
	resourcehelper "k8s.io/component-helpers/resource"

	"github.com/tripod-cluster/tripod/nodeagent/cri"
	"github.com/tripod-cluster/tripod/nodeagent/placement"
	"github.com/tripod-cluster/tripod/nodeagent/pods"
)

// containerRequests returns the exclusive resources that each container of the pod requests, in start order.
func (p *Part) containerRequests(pod *v1.Pod) []placement.ContainerRequest {
	eligible := cri.QOS(pod) == v1.PodQOSGuaranteed && !resourcehelper.IsPodLevelResourcesSet(pod)
	var out []placement.ContainerRequest
	for i, c := range slices.Concat(pod.Spec.InitContainers, pod.Spec.Containers) {
		w := placement.ContainerRequest{Container: c.Name, Ends: i < len(pod.Spec.InitContainers) && !pods.Restartable(&c), Memory: placement.Memory{}, Devices: map[string]int{}}
		for name, q := range c.Resources.Limits { // limits equal requests for all of these resources
			switch {
			case q.IsZero():
			case name == v1.ResourceCPU:
				if eligible && p.cfg.Host.StaticCPUs && q.MilliValue()%1000 == 0 {
					w.CPUs = int(q.Value())
				}
			case name == v1.ResourceMemory || strings.HasPrefix(string(name), v1.ResourceHugePagesPrefix):
				if eligible && p.cfg.Host.StaticMemory {
					w.Memory[name] = q.Value()
				}
			case p.Supplies(name) && !backedByClaim(pod, c.Name, name):
				w.Devices[string(name)] = int(q.Value())
			}
		}
		out = append(out, w)
	}
	return out
}

// backedByClaim reports whether the scheduler satisfied a container's extended resource with a ResourceClaim.
func backedByClaim(pod *v1.Pod, container string, name v1.ResourceName) bool {
	s := pod.Status.ExtendedResourceClaimStatus
	return s != nil && slices.ContainsFunc(s.RequestMappings, func(m v1.ContainerExtendedResourceRequest) bool {
		return m.ContainerName == container && m.ResourceName == string(name)
	})
}

// unallocatedRequests returns the pod's requests that are not allocated yet, or nil.
func (p *Part) unallocatedRequests(pod *v1.Pod, r allocationRecord, cpusAndMemory, devices bool) []placement.ContainerRequest {
	wants, anyMissing := p.containerRequests(pod), false
	for i := range wants {
		w := &wants[i]
		if !cpusAndMemory || r.hasCPUs() {
			w.CPUs = 0
		}
		if !cpusAndMemory || r.hasMemory() {
			w.Memory = nil
		}
		maps.DeleteFunc(w.Devices, func(name string, _ int) bool { return !devices || len(r.forContainer(w.Container).Devices[name]) > 0 })
		anyMissing = anyMissing || w.CPUs > 0 || len(w.Memory) > 0 || len(w.Devices) > 0
	}
	if !anyMissing {
		return nil
	}
	return wants
}

// anyContainerCreated reports whether any container of the pod was ever created.
func anyContainerCreated(pod *v1.Pod) bool {
	return slices.ContainsFunc(slices.Concat(pod.Status.InitContainerStatuses, pod.Status.ContainerStatuses), func(s v1.ContainerStatus) bool {
		return s.ContainerID != "" || s.LastTerminationState.Terminated != nil
	})
}

// Resizable returns an error if a resize would change a container's exclusive CPUs or pinned memory.
func (p *Part) Resizable(pod, granted *v1.Pod) error {
	current := p.containerRequests(granted)
	for i, w := range p.containerRequests(pod) {
		switch {
		case w.CPUs != current[i].CPUs:
			return fmt.Errorf(`Resize is infeasible for Guaranteed Pods alongside CPU Manager policy "static": container %s cannot gain or lose exclusive CPUs`, w.Container) //nolint:staticcheck // begins as kubelet's message
		case !maps.Equal(w.Memory, current[i].Memory):
			return fmt.Errorf(`Resize is infeasible for Guaranteed Pods alongside Memory Manager policy "Static": the memory of container %s is reserved on its NUMA nodes`, w.Container) //nolint:staticcheck // likewise
		}
	}
	return nil
}
