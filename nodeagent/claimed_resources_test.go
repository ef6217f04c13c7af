package nodeagent

import (
	"testing"

	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
)

// withClaimedMemory gives the pod's container a a claim whose device takes memory from the node.
func withClaimedMemory(p *v1.Pod, amount string) *v1.Pod {
	p.Status.NodeAllocatableResourceClaimStatuses = []v1.NodeAllocatableResourceClaimStatus{{
		ResourceClaimName: "claim", Containers: []string{"a"},
		Mapping: []v1.NodeAllocatableMappedResources{{Name: v1.ResourceMemory, Quantity: new(resource.MustParse(amount))}},
	}}
	return p
}

func TestAdmit_CountsClaimedResources(t *testing.T) {
	node := &v1.Node{Status: v1.NodeStatus{Allocatable: v1.ResourceList{v1.ResourceMemory: resource.MustParse("1Gi")}}}
	plain, claiming := podOf("plain", "-/-/512Mi/-"), withClaimedMemory(podOf("claiming", "-/-/256Mi/-"), "512Mi")
	if r := admit(claiming, nil, node); r != nil {
		t.Errorf("on an empty node: got %v, want no refusal", r)
	}
	for pod, other := range map[*v1.Pod]*v1.Pod{plain: claiming, claiming: plain} {
		if r := admit(pod, []*v1.Pod{other}, node); r == nil || r.reason != "OutOfmemory" {
			t.Errorf("%s beside %s: got %v, want OutOfmemory", pod.Name, other.Name, r)
		}
	}
}

func TestResize_KeepsClaimedMemory(t *testing.T) {
	h := newHost(t)
	n := agentOn(t, h, t.TempDir())
	p := withClaimedMemory(podOf("p", "100m/200m/32Mi/128Mi"), "100Mi")
	h.run(p)
	h.memory["p-a"] = 150 << 20 // It exceeds the new limit, but not with the claim.
	p = n.tell(p)
	expectResizeSteps(t, h, p, "pod p 102/20000/228", "")
	p = n.tell(asks(p, "100m/200m/32Mi/64Mi"))
	expectResizeSteps(t, h, p, "p-a 102/20000/164, pod p 102/20000/164", "")
	if got := p.Status.AllocatedResources.Memory().Value(); got != 132<<20 {
		t.Errorf("got %d bytes allocated, want 132 MiB", got)
	}
}
