package nodeagent

import (
	"context"
	"errors"
	"testing"

	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	"k8s.io/apimachinery/pkg/types"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/tripod-cluster/tripod/nodeagent/parts"
)

func TestResourcesThatAClaimMeetsAreNotTheNodes(t *testing.T) {
	const gpu = "example.com/gpu"
	pod := func(claimedFor string) *v1.Pod {
		p := &v1.Pod{Spec: v1.PodSpec{Containers: []v1.Container{{Name: "c", Resources: v1.ResourceRequirements{Requests: v1.ResourceList{gpu: resource.MustParse("1")}}}}}}
		p.Status.ExtendedResourceClaimStatus = &v1.PodExtendedResourceClaimStatus{RequestMappings: []v1.ContainerExtendedResourceRequest{{ContainerName: claimedFor, ResourceName: gpu}}}
		return p
	}
	claimed, plain := pod("c"), pod("another")
	none := &v1.Node{Status: v1.NodeStatus{Allocatable: v1.ResourceList{gpu: {}}}}
	if r := admit(claimed, nil, none); r != nil || len(claimed.Spec.Containers[0].Resources.Requests) != 1 {
		t.Errorf("refused with %v, or changed", r)
	}
	if r := admit(plain, nil, none); r == nil {
		t.Error("admitted without a device")
	}
	if r := admit(plain, []*v1.Pod{claimed}, &v1.Node{Status: v1.NodeStatus{Allocatable: v1.ResourceList{gpu: resource.MustParse("1")}}}); r != nil {
		t.Errorf("a claim takes a device plugin's device: %v", r)
	}
}

// unwilling is a part that fails with err.
type unwilling struct {
	parts.List
	err error
}

func (u unwilling) Prepare(context.Context, *v1.Pod) error   { return u.err }
func (u unwilling) Release(context.Context, types.UID) error { return u.err }

func TestAPartNamesTheReasonOfItsEvent(t *testing.T) {
	n, p := agentOn(t, newHost(t), t.TempDir()), podOf("p", "-/-/-/-")
	n.parts = parts.List{unwilling{err: &parts.Failure{Reason: "FailedPrepareDynamicResources", Err: errors.New("no driver")}}}
	n.podTold(p)
	n.says(p, "Warning FailedPrepareDynamicResources no driver")
}

func TestAPodHasItsOutcomeWhenItsClaimsAreTakenBack(t *testing.T) {
	for want, err := range map[v1.PodPhase]error{v1.PodRunning: errors.New("the driver is away"), v1.PodSucceeded: nil} {
		h, p := newHost(t), podOf("p", "-/-/-/-")
		p.Spec.RestartPolicy, p.Spec.ResourceClaims, p.Status.Phase = v1.RestartPolicyNever, []v1.PodResourceClaim{{Name: "gpu"}}, v1.PodRunning
		h.run(p)
		h.containers["p-a"].State, h.boxes[0].State = runtimeapi.ContainerState_CONTAINER_EXITED, runtimeapi.PodSandboxState_SANDBOX_NOTREADY
		n := agentOn(t, h, t.TempDir())
		n.parts = parts.List{unwilling{err: err}}
		n.podTold(p)
		if _, _, got := n.workers[p.UID].advance(t.Context()); !errors.Is(got, err) {
			t.Fatalf("ends with %v", got)
		}
		if got := n.pods.get(p.UID).Status.Phase; got != want {
			t.Errorf("%s, want %s", got, want)
		}
	}
}
