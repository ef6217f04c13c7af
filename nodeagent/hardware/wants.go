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

// wants are those of all of a pod's containers, in the order in which they start.
func (p *Part) wants(pod *v1.Pod) []placement.Want {
	own := cri.QOS(pod) == v1.PodQOSGuaranteed && !resourcehelper.IsPodLevelResourcesSet(pod)
	var out []placement.Want
	for i, c := range slices.Concat(pod.Spec.InitContainers, pod.Spec.Containers) {
		w := placement.Want{Container: c.Name, Ends: i < len(pod.Spec.InitContainers) && !pods.Restartable(&c), Memory: placement.Memory{}, Devices: map[string]int{}}
		for name, q := range c.Resources.Limits { // the same as its requests, for all of these
			switch {
			case q.IsZero():
			case name == v1.ResourceCPU:
				if own && p.cfg.Host.StaticCPUs && q.MilliValue()%1000 == 0 {
					w.CPUs = int(q.Value())
				}
			case name == v1.ResourceMemory || strings.HasPrefix(string(name), v1.ResourceHugePagesPrefix):
				if own && p.cfg.Host.StaticMemory {
					w.Memory[name] = q.Value()
				}
			case p.Supplies(name) && !claimed(pod, c.Name, name):
				w.Devices[string(name)] = int(q.Value())
			}
		}
		out = append(out, w)
	}
	return out
}

// claimed says whether the scheduler made a resource claim of what a container asks for.
func claimed(pod *v1.Pod, container string, name v1.ResourceName) bool {
	s := pod.Status.ExtendedResourceClaimStatus
	return s != nil && slices.ContainsFunc(s.RequestMappings, func(m v1.ContainerExtendedResourceRequest) bool {
		return m.ContainerName == container && m.ResourceName == string(name)
	})
}

// lacking is what a pod wants and was not granted yet; nil: nothing.
func (p *Part) lacking(pod *v1.Pod, r record, cpusAndMemory, devices bool) []placement.Want {
	wants, some := p.wants(pod), false
	for i := range wants {
		w := &wants[i]
		if !cpusAndMemory || r.hasCPUs() {
			w.CPUs = 0
		}
		if !cpusAndMemory || r.hasMemory() {
			w.Memory = nil
		}
		maps.DeleteFunc(w.Devices, func(name string, _ int) bool { return !devices || len(r.of(w.Container).Devices[name]) > 0 })
		some = some || w.CPUs > 0 || len(w.Memory) > 0 || len(w.Devices) > 0
	}
	if !some {
		return nil
	}
	return wants
}

// hasRun says whether a container of the pod was ever made.
func hasRun(pod *v1.Pod) bool {
	return slices.ContainsFunc(slices.Concat(pod.Status.InitContainerStatuses, pod.Status.ContainerStatuses), func(s v1.ContainerStatus) bool {
		return s.ContainerID != "" || s.LastTerminationState.Terminated != nil
	})
}

// Resizable refuses a change of what containers have, or would have, for themselves.
func (p *Part) Resizable(pod, granted *v1.Pod) error {
	had := p.wants(granted)
	for i, w := range p.wants(pod) {
		switch {
		case w.CPUs != had[i].CPUs:
			return fmt.Errorf(`Resize is infeasible for Guaranteed Pods alongside CPU Manager policy "static": container %s cannot gain or lose CPUs of its own`, w.Container) //nolint:staticcheck // begins as kubelet's message
		case !maps.Equal(w.Memory, had[i].Memory):
			return fmt.Errorf(`Resize is infeasible for Guaranteed Pods alongside Memory Manager policy "Static": the memory of container %s is set aside on its NUMA nodes`, w.Container) //nolint:staticcheck // likewise
		}
	}
	return nil
}
