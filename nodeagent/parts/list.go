package parts

import (
	"context"
	"errors"
	"slices"

	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"
)

// Refresher is a Part that periodically updates the resources of running pods, such as ConfigMap volumes.
type Refresher interface {
	// Refreshable reports whether the pod has anything to refresh.
	Refreshable(*v1.Pod) bool
	// Refresh is called every minute or so.
	Refresh(context.Context, *v1.Pod) error
}

// ImageUser is a Part that needs additional images, such as those of image volumes.
type ImageUser interface {
	// MissingImages returns the images that must be pulled before Container is called.
	MissingImages(*v1.Pod, *v1.Container) []v1.ImageVolumeSource
	// UsedImages returns the IDs of the images in use, which garbage collection must keep.
	UsedImages() []string
}

// MountPointCreator is a Part that creates mount points for nested mounts.
type MountPointCreator interface {
	// MakeMountPoints is called with all mounts of a container before the container is created.
	MakeMountPoints(*v1.Pod, *v1.Container, []*runtimeapi.Mount) error
}

// StartGate is a Part that can delay the start of a pod's containers.
type StartGate interface {
	// Admit blocks until the pod's containers may start. ips are the sandbox's IPs. It is called before every container
	// start.
	Admit(ctx context.Context, pod *v1.Pod, ips []string) error
}

// List combines several parts into one. Later parts may depend on earlier ones.
type List []Part

var _ Part = List(nil)

// Prepare prepares the parts in order and stops at the first error.
func (l List) Prepare(ctx context.Context, pod *v1.Pod) error {
	for _, p := range l {
		if err := p.Prepare(ctx, pod); err != nil {
			return err
		}
	}
	return nil
}

// Container merges the container edits of all parts.
func (l List) Container(ctx context.Context, pod *v1.Pod, c *v1.Container, lookup func(name string) (string, bool)) (ContainerEdits, error) {
	out := ContainerEdits{Annotations: map[string]string{}}
	for _, p := range l {
		g, err := p.Container(ctx, pod, c, lookup)
		if err != nil {
			return ContainerEdits{}, err
		}
		out.Mounts = append(out.Mounts, g.Mounts...)
		out.Devices = append(out.Devices, g.Devices...)
		out.CDI = append(out.CDI, g.CDI...)
		out.Env = append(out.Env, g.Env...)
		for k, v := range g.Annotations {
			out.Annotations[k] = v
		}
	}
	return out, nil
}

// Release releases all parts in reverse order, and continues after errors.
func (l List) Release(ctx context.Context, pod types.UID) error {
	var errs []error
	for _, p := range slices.Backward(l) {
		errs = append(errs, p.Release(ctx, pod))
	}
	return errors.Join(errs...)
}

// Pods returns the pods that hold resources of any part, without duplicates.
func (l List) Pods() []types.UID {
	var out []types.UID
	for _, p := range l {
		out = append(out, p.Pods()...)
	}
	slices.Sort(out)
	return slices.Compact(out)
}

// Refreshable reports whether any part has something to refresh for the pod.
func (l List) Refreshable(pod *v1.Pod) bool {
	return slices.ContainsFunc(l, func(p Part) bool {
		r, ok := p.(Refresher)
		return ok && r.Refreshable(pod)
	})
}

// Refresh refreshes the pod in all parts, and continues after errors.
func (l List) Refresh(ctx context.Context, pod *v1.Pod) error {
	var errs []error
	for _, p := range l {
		if r, ok := p.(Refresher); ok && r.Refreshable(pod) {
			errs = append(errs, r.Refresh(ctx, pod))
		}
	}
	return errors.Join(errs...)
}

// MissingImages returns the images that any part needs pulled for the container.
func (l List) MissingImages(pod *v1.Pod, c *v1.Container) []v1.ImageVolumeSource {
	var out []v1.ImageVolumeSource
	for _, p := range l {
		if u, ok := p.(ImageUser); ok {
			out = append(out, u.MissingImages(pod, c)...)
		}
	}
	return out
}

// UsedImages returns the IDs of the images that any part uses.
func (l List) UsedImages() []string {
	var out []string
	for _, p := range l {
		if u, ok := p.(ImageUser); ok {
			out = append(out, u.UsedImages()...)
		}
	}
	return out
}

// MakeMountPoints calls every MountPointCreator and stops at the first error.
func (l List) MakeMountPoints(pod *v1.Pod, c *v1.Container, all []*runtimeapi.Mount) error {
	for _, p := range l {
		if m, ok := p.(MountPointCreator); ok {
			if err := m.MakeMountPoints(pod, c, all); err != nil {
				return err
			}
		}
	}
	return nil
}

// Admit blocks until every StartGate lets the pod's containers start.
func (l List) Admit(ctx context.Context, pod *v1.Pod, ips []string) error {
	for _, p := range l {
		if d, ok := p.(StartGate); ok {
			if err := d.Admit(ctx, pod, ips); err != nil {
				return err
			}
		}
	}
	return nil
}
