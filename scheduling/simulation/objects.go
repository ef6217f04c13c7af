package simulation

import (
	"maps"
	"slices"

	v1 "k8s.io/api/core/v1"
	resourcev1 "k8s.io/api/resource/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/dynamic-resource-allocation/resourceclaim"

	"github.com/tripod-cluster/tripod/scheduling/plugin"
)

type objectKey struct{ namespace, name string }

// objectOverlay shows the real objects, except for the claims and reservations that the simulation has changed.
type objectOverlay struct {
	plugin.Objects
	held           *plugin.Assumed
	pvcs           map[objectKey]*v1.PersistentVolumeClaim
	resourceClaims map[objectKey]*resourcev1.ResourceClaim
}

func newObjectOverlay(base plugin.Objects, held *plugin.Assumed) *objectOverlay {
	return &objectOverlay{
		Objects: base, held: CopyHeld(held),
		pvcs: map[objectKey]*v1.PersistentVolumeClaim{}, resourceClaims: map[objectKey]*resourcev1.ResourceClaim{},
	}
}

// CopyHeld returns an independent copy of a scheduler's reservations, which may be nil.
func CopyHeld(held *plugin.Assumed) *plugin.Assumed {
	copied := plugin.NewAssumed()
	if held != nil {
		maps.Copy(copied.Volumes, held.Volumes)
		maps.Copy(copied.Claims, held.Claims)
		maps.Copy(copied.Allocations, held.Allocations)
	}
	return copied
}

func (o *objectOverlay) Held() *plugin.Assumed { return o.held }

func (o *objectOverlay) Claim(namespace, name string) *v1.PersistentVolumeClaim {
	if claim := o.pvcs[objectKey{namespace, name}]; claim != nil {
		return claim
	}
	return o.Objects.Claim(namespace, name)
}

func (o *objectOverlay) ResourceClaim(namespace, name string) *resourcev1.ResourceClaim {
	if claim := o.resourceClaims[objectKey{namespace, name}]; claim != nil {
		return claim
	}
	return o.Objects.ResourceClaim(namespace, name)
}

func (o *objectOverlay) ResourceClaims() []*resourcev1.ResourceClaim {
	claims := slices.Collect(maps.Values(o.resourceClaims))
	for _, claim := range o.Objects.ResourceClaims() {
		if o.resourceClaims[objectKey{claim.Namespace, claim.Name}] == nil {
			claims = append(claims, claim)
		}
	}
	return claims
}

// setEntry sets an entry of a map, or deletes it if value is nil, and returns a function that undoes the change.
func setEntry[K comparable, V any](m map[K]*V, key K, value *V) (undo func()) {
	previous := m[key]
	if value == nil {
		delete(m, key)
	} else {
		m[key] = value
	}
	return func() { setEntry(m, key, previous) }
}

func (s *Simulation) setResourceClaim(claim *resourcev1.ResourceClaim) {
	s.onRevert(setEntry(s.objects.resourceClaims, objectKey{claim.Namespace, claim.Name}, claim))
}

// takeAllocation removes and returns the devices that are held under a UID, if any.
func (s *Simulation) takeAllocation(uid types.UID) *resourcev1.AllocationResult {
	allocation := s.objects.held.Allocations[uid]
	if allocation != nil {
		s.onRevert(setEntry(s.objects.held.Allocations, uid, nil))
	}
	return allocation
}

// commitDevices writes a pod's reservations to its claims, as the scheduler would, so that other pods can share them.
func (s *Simulation) commitDevices(pod *v1.Pod) {
	for name := range resourceclaim.PodClaims(pod) {
		claim := s.objects.ResourceClaim(pod.Namespace, name).DeepCopy()
		if claim == nil {
			continue
		}
		if allocation := s.takeAllocation(claim.UID); allocation != nil {
			claim.Status.Allocation = allocation
		}
		claim.Status.ReservedFor = append(claim.Status.ReservedFor, resourcev1.ResourceClaimConsumerReference{Resource: "pods", Name: pod.Name, UID: pod.UID})
		s.setResourceClaim(claim)
	}
}

// releaseDevices removes a pod from its claims, and deallocates the claims that no other pod uses.
func (s *Simulation) releaseDevices(pod *v1.Pod) {
	s.takeAllocation(pod.UID) // Devices for extended resources are held under the pod's UID.
	var names []string
	for name := range resourceclaim.PodClaims(pod) {
		names = append(names, name)
	}
	if extended := pod.Status.ExtendedResourceClaimStatus; extended != nil {
		names = append(names, extended.ResourceClaimName)
	}
	for _, name := range names {
		claim := s.objects.ResourceClaim(pod.Namespace, name).DeepCopy()
		if claim == nil {
			continue
		}
		claim.Status.ReservedFor = slices.DeleteFunc(claim.Status.ReservedFor, func(r resourcev1.ResourceClaimConsumerReference) bool { return r.UID == pod.UID })
		if len(claim.Status.ReservedFor) == 0 {
			claim.Status = resourcev1.ResourceClaimStatus{}
		}
		s.setResourceClaim(claim)
	}
}
