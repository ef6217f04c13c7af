package nodeagent

import (
	"context"
	"errors"
	"testing"
	"time"

	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	"k8s.io/apimachinery/pkg/types"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/tripod-cluster/tripod/nodeagent/parts"
)

func TestAdmit_IgnoresRequestsSatisfiedByDRA(t *testing.T) {
	const gpu = "example.com/gpu"
	pod := func(claimedFor string) *v1.Pod {
		p := &v1.Pod{Spec: v1.PodSpec{Containers: []v1.Container{{Name: "c", Resources: v1.ResourceRequirements{Requests: v1.ResourceList{gpu: resource.MustParse("1")}}}}}}
		p.Status.ExtendedResourceClaimStatus = &v1.PodExtendedResourceClaimStatus{RequestMappings: []v1.ContainerExtendedResourceRequest{{ContainerName: claimedFor, ResourceName: gpu}}}
		return p
	}
	claimed, plain := pod("c"), pod("another")
	none := &v1.Node{Status: v1.NodeStatus{Allocatable: v1.ResourceList{gpu: {}}}}
	if r := admit(claimed, nil, none); r != nil || len(claimed.Spec.Containers[0].Resources.Requests) != 1 {
		t.Errorf("got refusal %v or a modified pod, want the pod admitted unchanged", r)
	}
	if r := admit(plain, nil, none); r == nil {
		t.Error("got a pod admitted without a device, want a refusal")
	}
	if r := admit(plain, []*v1.Pod{claimed}, &v1.Node{Status: v1.NodeStatus{Allocatable: v1.ResourceList{gpu: resource.MustParse("1")}}}); r != nil {
		t.Errorf("got %v, want a ResourceClaim not to count against device plugin capacity", r)
	}
}

// failingPart is a part whose Prepare and Release return err.
type failingPart struct {
	parts.List
	err error
}

func (u failingPart) Prepare(context.Context, *v1.Pod) error   { return u.err }
func (u failingPart) Release(context.Context, types.UID) error { return u.err }

func TestPrepare_FailureSetsEventReason(t *testing.T) {
	n, p := agentOn(t, newHost(t), t.TempDir()), podOf("p", "-/-/-/-")
	n.parts = parts.List{failingPart{err: &parts.Failure{Reason: "FailedPrepareDynamicResources", Err: errors.New("no driver")}}}
	n.rewire()
	n.watch.onPodAddedOrChanged(p)
	n.runUntilEvent(p, "Warning FailedPrepareDynamicResources no driver")
}

func TestPhase_TerminalOnlyAfterClaimsReleased(t *testing.T) {
	const address = "10.0.0.9"
	h, p := newHost(t), podOf("p", "-/-/-/-")
	p.Spec.RestartPolicy, p.Spec.ResourceClaims = v1.RestartPolicyNever, []v1.PodResourceClaim{{Name: "gpu"}}
	p.Status = v1.PodStatus{Phase: v1.PodRunning, PodIP: address, PodIPs: []v1.PodIP{{IP: address}}}
	h.run(p)
	h.containers["p-a"].State, h.boxes[0].State = runtimeapi.ContainerState_CONTAINER_EXITED, runtimeapi.PodSandboxState_SANDBOX_NOTREADY
	driver := &failingPart{}
	n := agentOn(t, h, t.TempDir())
	n.parts = parts.List{driver}
	n.rewire()
	for _, step := range []struct {
		err     error
		phase   v1.PodPhase
		address string
	}{
		// The sandbox has released the address, and network policies still select a pod that is reported as running.
		{errors.New("the driver is unavailable"), v1.PodRunning, ""},
		{nil, v1.PodSucceeded, address},
	} {
		driver.err = step.err
		n.watch.onPodAddedOrChanged(p)
		w := n.workers.get(p.UID)
		w.known.PrepareAfter = time.Time{} // The backoff after a failed cleanup has passed.
		if _, _, err := w.advance(t.Context()); !errors.Is(err, step.err) {
			t.Fatalf("got error %v, want %v", err, step.err)
		}
		p = withStatus(p, n.workers.pods.get(p.UID).Status) // The API returns the reported status.
		if p.Status.Phase != step.phase || p.Status.PodIP != step.address {
			t.Errorf("got the phase %s and the address %q, want %s and %q", p.Status.Phase, p.Status.PodIP, step.phase, step.address)
		}
	}
}
