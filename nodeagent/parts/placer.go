package parts

import (
	"slices"

	v1 "k8s.io/api/core/v1"
)

// Pinning is where on the host a container runs, in the kernel's form of lists: 0-3,8. What is empty is left alone.
type Pinning struct {
	CPUs      string
	Memory    string // NUMA nodes
	Exclusive bool   // the CPUs are its own: it needs no quota
}

// Placer is a Part that keeps containers to some of the host's CPUs and memory.
type Placer interface {
	// Pinning is asked when a container is made, and of running ones whenever their pod is woken.
	Pinning(pod *v1.Pod, container string) Pinning
	// Exclusive says whether a container of the pod has CPUs of its own, or is about to.
	Exclusive(*v1.Pod) bool
	// Resizable returns why a pod can never have what it asks for in place of what it was granted.
	Resizable(pod, granted *v1.Pod) error
}

// Pinning is the first one that says anything.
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

// Exclusive says whether any part gives a container of the pod CPUs of its own.
func (l List) Exclusive(pod *v1.Pod) bool {
	return slices.ContainsFunc(l, func(p Part) bool {
		placer, ok := p.(Placer)
		return ok && placer.Exclusive(pod)
	})
}

// Resizable returns the first objection.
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
