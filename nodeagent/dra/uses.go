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

// want is a claim of a pod.
type want struct {
	claim types.NamespacedName
	own   bool // made of a template, so the pod must be its owner
}

// claimsOf returns all claims of a pod, each once.
func claimsOf(pod *v1.Pod) ([]want, error) {
	var out []want
	add := func(name string, own bool) {
		claim := types.NamespacedName{Namespace: pod.Namespace, Name: name}
		if !slices.ContainsFunc(out, func(w want) bool { return w.claim == claim }) {
			out = append(out, want{claim, own})
		}
	}
	for i := range pod.Spec.ResourceClaims {
		name, own, err := resourceclaim.Name(pod, &pod.Spec.ResourceClaims[i])
		if err != nil {
			return nil, err
		}
		if name != nil { // else none is needed
			add(*name, own)
		}
	}
	if e := pod.Status.ExtendedResourceClaimStatus; e != nil {
		add(e.ResourceClaimName, false)
	}
	return out, nil
}

// use is what a container has of a claim.
type use struct {
	as      string // the claim's name in the pod; empty for that of extended resources
	claim   types.NamespacedName
	request string // empty: all
}

// usesOf returns what a container has of the claims that there are.
func usesOf(pod *v1.Pod, container string) []use {
	var out []use
	for _, c := range slices.Concat(pod.Spec.InitContainers, pod.Spec.Containers) {
		if c.Name != container {
			continue
		}
		for _, ref := range c.Resources.Claims {
			i := slices.IndexFunc(pod.Spec.ResourceClaims, func(p v1.PodResourceClaim) bool { return p.Name == ref.Name })
			if i < 0 {
				continue
			}
			// A pod with an error here is not prepared.
			if name, _, err := resourceclaim.Name(pod, &pod.Spec.ResourceClaims[i]); err == nil && name != nil {
				out = append(out, use{ref.Name, types.NamespacedName{Namespace: pod.Namespace, Name: *name}, ref.Request})
			}
		}
	}
	if e := pod.Status.ExtendedResourceClaimStatus; e != nil {
		for _, m := range e.RequestMappings {
			if m.ContainerName == container {
				out = append(out, use{"", types.NamespacedName{Namespace: pod.Namespace, Name: e.ResourceClaimName}, m.RequestName})
			}
		}
	}
	return out
}

// devices are those of a claim for one of its requests, or for all, with their drivers.
func (r *record) devices(request string) iter.Seq2[string, device] {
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

// Container names the container's devices.
func (c *Claims) Container(_ context.Context, pod *v1.Pod, container *v1.Container, _ func(string) (string, bool)) (parts.Gets, error) {
	var gets parts.Gets
	for _, u := range usesOf(pod, container.Name) {
		r := c.get(u.claim)
		if !r.serves(pod.UID, c.cfg.Boot) {
			return parts.Gets{}, fmt.Errorf("ResourceClaim %s is not prepared for this pod: delete the pod", u.claim.Name)
		}
		for _, d := range r.devices(u.request) {
			for _, name := range d.CDI {
				if !slices.Contains(gets.CDI, name) {
					gets.CDI = append(gets.CDI, name)
				}
			}
		}
	}
	return gets, nil
}

// DynamicResources returns a container's claims with its devices of each, for the pod resources API.
func (c *Claims) DynamicResources(pod *v1.Pod, container string) []*podresourcesv1.DynamicResource {
	var out []*podresourcesv1.DynamicResource
	for _, u := range usesOf(pod, container) {
		r := c.get(u.claim)
		if !r.serves(pod.UID, c.cfg.Boot) {
			continue
		}
		i := slices.IndexFunc(out, func(d *podresourcesv1.DynamicResource) bool { return d.ClaimName == r.Name })
		if i < 0 {
			i, out = len(out), append(out, &podresourcesv1.DynamicResource{ClaimName: r.Name, ClaimNamespace: r.Namespace})
		}
		for driver, d := range r.devices(u.request) {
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
