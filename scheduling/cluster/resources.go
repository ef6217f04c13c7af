package cluster

import (
	"maps"

	corev1 "k8s.io/api/core/v1"
	apiresource "k8s.io/apimachinery/pkg/api/resource"
	"k8s.io/component-helpers/resource"

	"github.com/tripod-cluster/tripod/internal/kube/deviceresources"
	"github.com/tripod-cluster/tripod/internal/kube/resourcesum"
)

// Resources is an amount of each resource. CPU is in thousandths of a core,
// memory and storage in bytes, the others in their own unit.
type Resources struct {
	MilliCPU         int64
	Memory           int64
	EphemeralStorage int64
	// Pods is how many pods fit, in a node's allocatable; in a sum, how many there are.
	Pods int64
	// Scalars holds everything else: huge pages, devices. Nil when there is none.
	Scalars map[corev1.ResourceName]int64
}

// Of converts an API resource list.
func Of(l corev1.ResourceList) Resources {
	var r Resources
	for name, q := range l {
		switch name {
		case corev1.ResourceCPU:
			r.MilliCPU = q.MilliValue()
		case corev1.ResourceMemory:
			r.Memory = q.Value()
		case corev1.ResourceEphemeralStorage:
			r.EphemeralStorage = q.Value()
		case corev1.ResourcePods:
			r.Pods = q.Value()
		default:
			if r.Scalars == nil {
				r.Scalars = map[corev1.ResourceName]int64{}
			}
			r.Scalars[name] = q.Value()
		}
	}
	return r
}

var podOptions = resource.PodResourcesOptions{UseStatusResources: true, InPlacePodLevelResourcesVerticalScalingEnabled: true}

// optionsFor includes the resources of a bound pod's devices. Those in the status of a pending pod remain from a failed
// attempt, which may have chosen other devices.
func optionsFor(p *corev1.Pod) resource.PodResourcesOptions {
	if p.Spec.NodeName == "" {
		return podOptions
	}
	return deviceresources.Include(podOptions)
}

// OfPod is what a pod asks for: its containers, init containers, sidecars,
// overhead and what a resize in place has been granted, as the kubelet counts.
func OfPod(p *corev1.Pod) Resources {
	requests, ok := singleContainerRequests(p)
	if !ok {
		requests = resourcesum.Requests(p, optionsFor(p))
	}
	r := Of(requests)
	r.Pods = 1
	return r
}

// singleContainerRequests returns the requests of a pod's only container, if nothing else affects the pod's requests.
// The general computation allocates several maps, and every peer needs the result for every version of every pod.
func singleContainerRequests(p *corev1.Pod) (corev1.ResourceList, bool) {
	if s := &p.Spec; len(s.Containers) != 1 || len(s.InitContainers)+len(p.Status.InitContainerStatuses) > 0 ||
		s.Resources != nil || s.Overhead != nil || deviceresources.Present(p) || resource.IsPodResizeInfeasible(p) {
		return nil, false
	}
	requests := p.Spec.Containers[0].Resources.Requests
	differs := func(reported corev1.ResourceList) bool { return reported != nil && !maps.Equal(reported, requests) }
	for i := range p.Status.ContainerStatuses {
		if s := &p.Status.ContainerStatuses[i]; differs(s.AllocatedResources) || s.Resources != nil && differs(s.Resources.Requests) {
			return nil, false
		}
	}
	return requests, !differs(p.Status.AllocatedResources) && (p.Status.Resources == nil || !differs(p.Status.Resources.Requests))
}

func (r *Resources) equal(o *Resources) bool {
	return r.MilliCPU == o.MilliCPU && r.Memory == o.Memory && r.EphemeralStorage == o.EphemeralStorage && r.Pods == o.Pods && maps.Equal(r.Scalars, o.Scalars)
}

// add adds o, times sign (1 or -1).
func (r *Resources) add(o *Resources, sign int64) {
	r.MilliCPU += sign * o.MilliCPU
	r.Memory += sign * o.Memory
	r.EphemeralStorage += sign * o.EphemeralStorage
	r.Pods += sign * o.Pods
	for name, v := range o.Scalars {
		if r.Scalars == nil {
			r.Scalars = map[corev1.ResourceName]int64{}
		}
		if r.Scalars[name] += sign * v; r.Scalars[name] == 0 {
			delete(r.Scalars, name)
		}
	}
}

// unasked is what a container that asks for nothing counts as in scores, so that such
// pods spread too: kube-scheduler's figures.
var unasked = corev1.ResourceList{
	corev1.ResourceCPU:    *apiresource.NewMilliQuantity(100, apiresource.DecimalSI),
	corev1.ResourceMemory: *apiresource.NewQuantity(200<<20, apiresource.BinarySI),
}

// forScore is what the pod counts as in scores, given what it asks for: each container
// that asks for no processor or no memory has a small amount of it. What the pod asks
// for as a whole is not added to.
func forScore(p *corev1.Pod, r Resources) Resources {
	missing := corev1.ResourceList{}
	whole := resource.IsPodLevelRequestsSet(p)
	for _, l := range [][]corev1.Container{p.Spec.InitContainers, p.Spec.Containers} {
		for i := range l {
			for name, amount := range unasked {
				if _, asks := l[i].Resources.Requests[name]; !asks && (!whole || !asked(r, name)) {
					missing[name] = amount
				}
			}
		}
	}
	if len(missing) == 0 {
		return r
	}
	o := optionsFor(p)
	o.NonMissingContainerRequests = missing
	all := Of(resourcesum.Requests(p, o))
	r.MilliCPU, r.Memory = all.MilliCPU, all.Memory
	return r
}

func asked(r Resources, name corev1.ResourceName) bool {
	return name == corev1.ResourceCPU && r.MilliCPU > 0 || name == corev1.ResourceMemory && r.Memory > 0
}
