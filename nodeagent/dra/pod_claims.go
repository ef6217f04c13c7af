package dra

import (
	"context"
	"fmt"
	"iter"
	"maps"
	"slices"

	"google.golang.org/protobuf/proto"
	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/dynamic-resource-allocation/resourceclaim"
	podresourcesv1 "k8s.io/kubelet/pkg/apis/podresources/v1"

	"github.com/tripod-cluster/tripod/nodeagent/parts"
)

// podClaim is a pod's reference to a ResourceClaim.
type podClaim struct {
	claim        types.NamespacedName
	fromTemplate bool // the pod must own a claim that was created from a template
}

// claimsOf returns all claims of a pod, each once.
func claimsOf(pod *v1.Pod) ([]podClaim, error) {
	var out []podClaim
	add := func(name string, fromTemplate bool) {
		claim := types.NamespacedName{Namespace: pod.Namespace, Name: name}
		if !slices.ContainsFunc(out, func(w podClaim) bool { return w.claim == claim }) {
			out = append(out, podClaim{claim, fromTemplate})
		}
	}
	for i := range pod.Spec.ResourceClaims {
		name, fromTemplate, err := resourceclaim.Name(pod, &pod.Spec.ResourceClaims[i])
		if err != nil {
			return nil, err
		}
		if name != nil { // nil means that no claim is needed
			add(*name, fromTemplate)
		}
	}
	if e := pod.Status.ExtendedResourceClaimStatus; e != nil {
		add(e.ResourceClaimName, false)
	}
	return out, nil
}

// containerClaim is a container's reference to a ResourceClaim.
type containerClaim struct {
	specName string // the name in the pod spec; empty for the extended resource claim
	claim    types.NamespacedName
	request  string // empty means all requests
}

// containerClaims returns a container's references to claims that have been created.
func containerClaims(pod *v1.Pod, container string) []containerClaim {
	var out []containerClaim
	for _, c := range slices.Concat(pod.Spec.InitContainers, pod.Spec.Containers) {
		if c.Name != container {
			continue
		}
		for _, ref := range c.Resources.Claims {
			i := slices.IndexFunc(pod.Spec.ResourceClaims, func(p v1.PodResourceClaim) bool { return p.Name == ref.Name })
			if i < 0 {
				continue
			}
			// The error can be ignored, because Prepare fails for such a pod.
			if name, _, err := resourceclaim.Name(pod, &pod.Spec.ResourceClaims[i]); err == nil && name != nil {
				out = append(out, containerClaim{ref.Name, types.NamespacedName{Namespace: pod.Namespace, Name: *name}, ref.Request})
			}
		}
	}
	if e := pod.Status.ExtendedResourceClaimStatus; e != nil {
		for _, m := range e.RequestMappings {
			if m.ContainerName == container {
				out = append(out, containerClaim{"", types.NamespacedName{Namespace: pod.Namespace, Name: e.ResourceClaimName}, m.RequestName})
			}
		}
	}
	return out
}

// devicesForRequest yields the driver name and device for one request of the claim, or for all if request is empty.
func (r *claimRecord) devicesForRequest(request string) iter.Seq2[string, device] {
	// A driver may name the alternative that was chosen (request/subrequest); containers name the request.
	matches := func(name string) bool {
		return resourceclaim.BaseRequestRef(name) == resourceclaim.BaseRequestRef(request)
	}
	return func(yield func(string, device) bool) {
		for _, driver := range slices.Sorted(maps.Keys(r.Drivers)) {
			for _, d := range r.Drivers[driver].Devices {
				if (request == "" || len(d.Requests) == 0 || slices.ContainsFunc(d.Requests, matches)) && !yield(driver, d) {
					return
				}
			}
		}
	}
}

// Container returns the CDI names of the container's devices.
func (c *Claims) Container(_ context.Context, pod *v1.Pod, container *v1.Container, _ func(string) (string, bool)) (parts.ContainerEdits, error) {
	var edits parts.ContainerEdits
	for _, u := range containerClaims(pod, container.Name) {
		r := c.recordForClaim(u.claim)
		if !r.preparedFor(pod.UID, c.cfg.Boot) {
			return parts.ContainerEdits{}, fmt.Errorf("ResourceClaim %s is not prepared for this pod: delete the pod", u.claim.Name)
		}
		for _, d := range r.devicesForRequest(u.request) {
			for _, name := range d.CDI {
				if !slices.Contains(edits.CDI, name) {
					edits.CDI = append(edits.CDI, name)
				}
			}
		}
	}
	return edits, nil
}

// DynamicResources returns a container's claims and devices for the pod resources API.
func (c *Claims) DynamicResources(pod *v1.Pod, container string) []*podresourcesv1.DynamicResource {
	var out []*podresourcesv1.DynamicResource
	for _, u := range containerClaims(pod, container) {
		r := c.recordForClaim(u.claim)
		if !r.preparedFor(pod.UID, c.cfg.Boot) {
			continue
		}
		i := slices.IndexFunc(out, func(d *podresourcesv1.DynamicResource) bool { return d.ClaimName == r.Name })
		if i < 0 {
			i, out = len(out), append(out, &podresourcesv1.DynamicResource{ClaimName: r.Name, ClaimNamespace: r.Namespace})
		}
		for driver, d := range r.devicesForRequest(u.request) {
			one := &podresourcesv1.ClaimResource{DriverName: driver, PoolName: d.Pool, DeviceName: d.Name, ShareId: d.Share}
			for _, name := range d.CDI {
				one.CdiDevices = append(one.CdiDevices, &podresourcesv1.CDIDevice{Name: name})
			}
			if !slices.ContainsFunc(out[i].ClaimResources, func(o *podresourcesv1.ClaimResource) bool { return proto.Equal(o, one) }) {
				out[i].ClaimResources = append(out[i].ClaimResources, one)
			}
		}
	}
	return out
}
