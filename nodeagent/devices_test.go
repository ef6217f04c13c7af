package nodeagent

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/tripod-cluster/tripod/nodeagent/parts"
	"github.com/tripod-cluster/tripod/nodeagent/pods"
)

// fakeHardware is a part whose pinning, device health and errors are set by the test.
type fakeHardware struct {
	parts.List
	prepareErr, resizeErr error
	cpuPinning            parts.Pinning
	health                v1.ResourceHealthStatus
}

func (m *fakeHardware) Prepare(context.Context, *v1.Pod) error { return m.prepareErr }
func (m *fakeHardware) Pinning(*v1.Pod, string) parts.Pinning  { return m.cpuPinning }
func (m *fakeHardware) Exclusive(*v1.Pod) bool                 { return m.cpuPinning.Exclusive }
func (m *fakeHardware) Resizable(_, _ *v1.Pod) error           { return m.resizeErr }
func (m *fakeHardware) Supplies(n v1.ResourceName) bool        { return n == "a/gpu" }

func (m *fakeHardware) Container(context.Context, *v1.Pod, *v1.Container, func(string) (string, bool)) (parts.ContainerEdits, error) {
	return parts.ContainerEdits{Env: []*runtimeapi.KeyValue{{Key: "GPUS", Value: []byte("7")}}}, nil
}

func (m *fakeHardware) Health(*v1.Pod, string) []v1.ResourceStatus {
	if m.health == "" {
		return nil
	}
	return []v1.ResourceStatus{{Name: "a/gpu", Resources: []v1.ResourceHealth{{ResourceID: "7", Health: m.health}}}}
}

// agentWithHardware returns an agent, and a pod that runs on its host but has not been passed to the agent yet.
func agentWithHardware(t *testing.T, m *fakeHardware) (*rig, *host, *v1.Pod) {
	h, p := newHost(t), podOf("p", "1/1/64Mi/64Mi")
	h.run(p)
	n := agentOn(t, h, t.TempDir())
	n.parts = append(n.parts, m)
	n.rewire()
	return n, h, p
}

func TestPinning_UpdatesRunningContainers(t *testing.T) {
	m := &fakeHardware{cpuPinning: parts.Pinning{CPUs: "0-1"}}
	n, h, p := agentWithHardware(t, m)
	expectCalls := func(want string) {
		t.Helper()
		p = n.tell(p)
		if got := h.took(); got != want {
			t.Errorf("pinning %+v: got calls %q, want %q", m.cpuPinning, got, want)
		}
	}
	expectCalls("p-a 1024/100000/64 on 0-1, pod p 1024/100000/64")
	expectCalls("")
	m.cpuPinning.CPUs = "0"
	expectCalls("p-a 1024/100000/64 on 0")
	m.cpuPinning = parts.Pinning{CPUs: "1", Exclusive: true}
	expectCalls("p-a 1024/-1/64 on 1, pod p 1024/0/64")
	p = asks(p, "1/1/128Mi/128Mi")
	expectCalls("pod p 1024/0/128, p-a 1024/-1/128 on 1")

	m.cpuPinning.CPUs, h.refuse = "0", errors.New("busy")
	expectCalls("")
	h.refuse = nil
	w := n.workers.get(p.UID)
	w.pins.failedAt = w.pins.failedAt.Add(-time.Hour) // Skip the retry delay.
	expectCalls("p-a 1024/-1/128 on 0")

	m.resizeErr = errors.New("exclusive CPUs cannot be resized")
	had := p
	n.want(n.tell(asks(p, "2/2/128Mi/128Mi")), "PodResizePending Infeasible", had, had)
}

func TestPinning_AppliedAtCreation(t *testing.T) {
	n, _, p := agentWithHardware(t, &fakeHardware{cpuPinning: parts.Pinning{CPUs: "1", Memory: "0", Exclusive: true}})
	p.Spec.EnableServiceLinks, p.Spec.Containers[0].Args = new(bool), []string{"$(GPUS)"}
	n.tell(p)
	cfg, err := n.workers.get(p.UID).containerConfig(t.Context(), p, &p.Spec.Containers[0], &runtimeapi.Image{}, &pods.Sandbox{}, pods.Input{}, 0)
	if err != nil {
		t.Fatal(err)
	}
	r := cfg.Linux.Resources
	if got := fmt.Sprintln(r.CpusetCpus, r.CpusetMems, r.CpuQuota, cfg.Args); got != "1 0 -1 [7]\n" {
		t.Errorf("got %q, want CPU 1, NUMA node 0, no quota and the argument 7", got)
	}
}

func TestDeviceHealth_ReportedInStatus(t *testing.T) {
	m := &fakeHardware{health: v1.ResourceHealthStatusHealthy}
	n, h, p := agentWithHardware(t, m)
	p.Spec.RestartPolicy = v1.RestartPolicyNever
	expectHealth := func(want v1.ResourceHealthStatus) {
		t.Helper()
		p = n.tell(p)
		if got := p.Status.ContainerStatuses[0].AllocatedResourcesStatus; len(got) != 1 || got[0].Resources[0].Health != want {
			t.Fatalf("got %v, want %s", got, want)
		}
	}
	expectHealth(v1.ResourceHealthStatusHealthy)
	m.health = v1.ResourceHealthStatusUnhealthy
	expectHealth(v1.ResourceHealthStatusUnhealthy)
	m.health, h.containers["p-a"].State = "", runtimeapi.ContainerState_CONTAINER_EXITED
	expectHealth(v1.ResourceHealthStatusUnhealthy)
}

// The Node lists no devices while their plugin is down. That must not cause a rejection.
func TestPrepare_PodWaitsOnErrorAndFailsOnRejection(t *testing.T) {
	m := &fakeHardware{prepareErr: &parts.Failure{Reason: "FailedAllocation", Err: errors.New("away")}}
	n, _, p := agentWithHardware(t, m)
	n.node.Told(&v1.Node{Status: v1.NodeStatus{Allocatable: v1.ResourceList{"a/gpu": resource.MustParse("0")}}})
	p.Spec.Containers[0].Resources.Requests["a/gpu"] = resource.MustParse("1")
	n.tell(p)
	w := n.workers.get(p.UID)
	if e := <-n.events.Events; e != "Warning FailedAllocation away" || w.stop != nil {
		t.Fatalf("got event %q and stop %+v, want FailedAllocation and no stop", e, w.stop)
	}

	m.prepareErr = &parts.Refusal{Reason: "TopologyAffinityError", Err: errors.New("too far")}
	w.known.PrepareAfter = time.Now().Add(time.Hour)
	n.PodChanged(p.UID)
	n.goOn(p)
	if s := w.stop; s == nil || s.Reason != "TopologyAffinityError" || !strings.HasSuffix(s.Message, "too far") {
		t.Errorf("got stop %+v, want TopologyAffinityError", s)
	}
}
