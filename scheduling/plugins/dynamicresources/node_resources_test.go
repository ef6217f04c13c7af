package dynamicresources

import (
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	resourcev1 "k8s.io/api/resource/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	"k8s.io/client-go/kubernetes/fake"

	"github.com/tripod-cluster/tripod/scheduling/cluster"
	"github.com/tripod-cluster/tripod/scheduling/plugin"
	"github.com/tripod-cluster/tripod/scheduling/schedtest"
)

func quantity(text string) *resource.Quantity { return new(resource.MustParse(text)) }

func cpu(text string) corev1.ResourceList { return corev1.ResourceList{"cpu": *quantity(text)} }

func mapped(perDevice string) resourcev1.NodeAllocatableResource {
	return resourcev1.NodeAllocatableResource{Mapping: &resourcev1.NodeAllocatableMapping{DeviceMultiplier: quantity(perDevice)}}
}

func overhead(perPod, perContainer string) resourcev1.NodeAllocatableResource {
	return resourcev1.NodeAllocatableResource{Overhead: &resourcev1.NodeAllocatableOverhead{PerPod: quantity(perPod), PerContainer: quantity(perContainer)}}
}

// newCPURig returns a rig whose devices all take CPU. Each node has four CPUs.
func newCPURig(declared resourcev1.NodeAllocatableResource, claims ...*resourcev1.ResourceClaim) *rig {
	r := newGatedRig(plugin.Gates{NodeAllocatableResources: true}, claims...)
	for _, s := range r.objects().Slices {
		for i := range s.Spec.Devices {
			s.Spec.Devices[i].NodeAllocatableResources = map[corev1.ResourceName]resourcev1.NodeAllocatableResource{"cpu": declared}
		}
	}
	return r
}

func TestNodeResources_AddedToRequests(t *testing.T) {
	byCapacity := resourcev1.NodeAllocatableResource{Mapping: &resourcev1.NodeAllocatableMapping{
		CapacityKey: new(resourcev1.QualifiedName("cores")), CapacityMultiplier: quantity("500m"),
	}}
	threeCores := func(r *resourcev1.ExactDeviceRequest) {
		r.Capacity = &resourcev1.CapacityRequirements{Requests: map[resourcev1.QualifiedName]resource.Quantity{"cores": *quantity("3")}}
	}
	shareable := func(r *rig) {
		d := &r.objects().Slices[0].Spec.Devices[0]
		d.AllowMultipleAllocations = new(true)
		d.Capacity = map[resourcev1.QualifiedName]resourcev1.DeviceCapacity{"cores": {Value: *quantity("8")}}
	}
	for name, c := range map[string]struct {
		declared    resourcev1.NodeAllocatableResource
		request     resourcev1.DeviceRequest
		changeRig   func(*rig)
		changePod   func(*corev1.PodSpec)
		wantCPU     int64
		wantRefusal string
		wantFinal   bool
	}{
		"two mapped devices": {declared: mapped("1500m"), request: exactly(2), wantCPU: 4000},
		"consumed capacity":  {declared: byCapacity, request: exactly(1, threeCores), changeRig: shareable, wantCPU: 2500},
		"admin access":       {declared: mapped("8"), request: exactly(1, admin), wantCPU: 1000},
		"overhead for two of three containers": {declared: overhead("100m", "10m"), request: exactly(1), wantCPU: 1120, changePod: func(s *corev1.PodSpec) {
			uses := corev1.ResourceRequirements{Claims: []corev1.ResourceClaim{{Name: "claim"}, {Name: "claim", Request: "r0"}}}
			s.Containers = append(s.Containers, corev1.Container{Name: "d", Resources: uses}, corev1.Container{Name: "e"})
		}},
		"gate off": {declared: mapped("8"), request: exactly(1), wantCPU: 1000, changeRig: func(r *rig) { r.plugin = r.plugin.WithGates(plugin.Gates{}) }},
		"outdated slice": {declared: mapped("8"), request: exactly(1), wantCPU: 1000, changeRig: func(r *rig) {
			newer := slice("a", "0")
			newer.Name, newer.Spec.Pool.Generation = "newer", 1
			r.objects().Slices = append(r.objects().Slices, newer)
		}},
		"larger than the node": {declared: mapped("3001m"), request: exactly(1), wantRefusal: "Insufficient cpu", wantFinal: true},
		"node in use": {declared: mapped("3"), request: exactly(1), wantRefusal: "Insufficient cpu", changeRig: func(r *rig) {
			r.SetPod(cluster.NewPod(schedtest.Pod("other", "1m", "", schedtest.On("a"))))
		}},
		"capacity of an exclusive device": {declared: byCapacity, request: exactly(1), wantRefusal: "lacks allowMultipleAllocations", wantFinal: true},
		"sufficient pod-level request": {declared: mapped("1"), request: exactly(1), wantCPU: 3000, changePod: func(s *corev1.PodSpec) {
			s.Resources = &corev1.ResourceRequirements{Requests: cpu("3"), Limits: cpu("3")}
		}},
		"low pod-level request": {declared: mapped("1"), request: exactly(1), wantRefusal: "request for cpu is below the 2", wantFinal: true, changePod: func(s *corev1.PodSpec) {
			s.Resources = &corev1.ResourceRequirements{Requests: cpu("1500m")}
		}},
		"low pod-level limit": {declared: mapped("1"), request: exactly(1), wantRefusal: "limit for cpu is below the 3", wantFinal: true, changePod: func(s *corev1.PodSpec) {
			s.Resources, s.Containers[0].Resources.Limits = &corev1.ResourceRequirements{Limits: cpu("2")}, cpu("2")
		}},
		"extended resource": {declared: mapped("1"), request: exactly(1), wantRefusal: "need a resource claim", wantFinal: true, changePod: func(s *corev1.PodSpec) {
			s.Containers[0].Resources.Requests["example.com/gpu"] = *quantity("1")
		}},
	} {
		t.Run(name, func(t *testing.T) {
			r, pod := newCPURig(c.declared, claimOf("claim", c.request)), schedtest.Pod("p", "1", "", claiming("claim"))
			pod.Spec.Containers[0].Resources.Claims = []corev1.ResourceClaim{{Name: "claim"}}
			if c.changeRig != nil {
				c.changeRig(r)
			}
			if c.changePod != nil {
				c.changePod(&pod.Spec)
			}
			check, why := r.plugin.Prepare(cluster.NewPod(pod), r)
			if why != nil {
				t.Fatal(why.Texts)
			}
			why = check.Fits(r.Get("a"))
			if c.wantRefusal != "" {
				if why == nil || !strings.Contains(why.Texts[0], c.wantRefusal) || why.Final != c.wantFinal {
					t.Fatalf("got %+v, want a refusal with %q and Final=%t", why, c.wantRefusal, c.wantFinal)
				}
				return
			}
			counted := plugin.Amended(cluster.NewPod(pod), []plugin.Reservation{r.reserve(t, pod, "a")})
			if got := counted.Requests.MilliCPU; why != nil || got != c.wantCPU {
				t.Errorf("got %dm and the refusal %+v, want %dm", got, why, c.wantCPU)
			}
		})
	}
}

func allocatedClaim() *resourcev1.ResourceClaim {
	claim := claimOf("claim", exactly(1))
	claim.Status.Allocation = &resourcev1.AllocationResult{Devices: resourcev1.DeviceAllocationResult{
		Results: []resourcev1.DeviceRequestAllocationResult{{Request: "r0", Driver: "gpu.example.com", Pool: "a", Device: "0"}},
	}}
	return claim
}

func TestNodeResources_OnlyOverheadCanBeShared(t *testing.T) {
	claim, pod := allocatedClaim(), schedtest.Pod("p", "1", "", claiming("claim"))
	claim.Status.ReservedFor = []resourcev1.ResourceClaimConsumerReference{{Resource: "pods", Name: "other", UID: "uid-other"}}
	if got := newCPURig(mapped("1"), claim).fits(pod); !strings.Contains(got, "cannot be shared") {
		t.Errorf("mapped device: got %q, want a refusal to share the claim", got)
	}
	held := newCPURig(overhead("2", "0"), claim).reserve(t, pod, "a")
	if got := cluster.OfPod(held.Amended()).MilliCPU; got != 3000 {
		t.Errorf("overhead: got %dm for the second pod, want 3000m", got)
	}
}

func TestNodeResources_CommitRefusesClaimThatAnotherPodTook(t *testing.T) {
	pod := schedtest.Pod("p", "1", "", claiming("claim"))
	held := newCPURig(mapped("1"), allocatedClaim()).reserve(t, pod, "a")
	// This is the version that Commit reads after a conflict.
	held.claims[0].claim.Status.ReservedFor = []resourcev1.ResourceClaimConsumerReference{{Resource: "pods", Name: "other", UID: "uid-other"}}
	err := held.Commit(t.Context(), fake.NewClientset(pod, held.claims[0].claim))
	if err == nil || !strings.Contains(err.Error(), "another pod reserved it") {
		t.Errorf("got %v, want an error about the other pod", err)
	}
}
