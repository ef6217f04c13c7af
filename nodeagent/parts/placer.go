package parts

import (
	"slices"

	v1 "k8s.io/api/core/v1"
)

// Pinning is a container's cpuset, in the kernel's list format such as 0-3,8. An empty field leaves the setting
// unchanged.
type Pinning struct {
	CPUs      string
	Memory    string // NUMA nodes
	Exclusive bool   // the CPUs are exclusive, so the container needs no CFS quota
}

// Placer is a Part that pins containers to CPUs and NUMA nodes.
type Placer interface {
	// Pinning is called when a container is created, and for running containers at every sync of their pod.
	Pinning(pod *v1.Pod, container string) Pinning
	// Exclusive reports whether a container of the pod has or will get exclusive CPUs.
	Exclusive(*v1.Pod) bool
	// Resizable returns an error if an in-place resize from granted to pod is infeasible.
	Resizable(pod, granted *v1.Pod) error
}

// Pinning returns the first non-empty pinning of any Placer.
func (l List) Pinning(pod *v1.Pod, container string) Pinning {
	for _, p := range l {
		if placer, ok := p.(Placer); ok {
			if pin := placer.Pinning(pod, container); pin != (Pinning{}) {
				return pin
			}
		}
	}
	return Pinning{}
}

// Exclusive reports whether any Placer gives a container of the pod exclusive CPUs.
func (l List) Exclusive(pod *v1.Pod) bool {
	return slices.ContainsFunc(l, func(p Part) bool {
		placer, ok := p.(Placer)
		return ok && placer.Exclusive(pod)
	})
}

// Resizable returns the first error of any Placer.
func (l List) Resizable(pod, granted *v1.Pod) error {
	for _, p := range l {
		if placer, ok := p.(Placer); ok {
			if err := placer.Resizable(pod, granted); err != nil {
				return err
			}
		}
	}
	return nil
}
