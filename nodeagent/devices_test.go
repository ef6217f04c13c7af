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

// machine is a part that says what the test has set.
type machine struct {
	parts.List
	prepare, resize error
	pin             parts.Pinning
	health          v1.ResourceHealthStatus
}

func (m *machine) Prepare(context.Context, *v1.Pod) error { return m.prepare }
func (m *machine) Pinning(*v1.Pod, string) parts.Pinning  { return m.pin }
func (m *machine) Exclusive(*v1.Pod) bool                 { return m.pin.Exclusive }
func (m *machine) Resizable(_, _ *v1.Pod) error           { return m.resize }
func (m *machine) Supplies(n v1.ResourceName) bool        { return n == "a/gpu" }

func (m *machine) Container(context.Context, *v1.Pod, *v1.Container, func(string) (string, bool)) (parts.Gets, error) {
	return parts.Gets{Env: []*runtimeapi.KeyValue{{Key: "GPUS", Value: []byte("7")}}}, nil
}

func (m *machine) Health(*v1.Pod, string) []v1.ResourceStatus {
	if m.health == "" {
		return nil
	}
	return []v1.ResourceStatus{{Name: "a/gpu", Resources: []v1.ResourceHealth{{ResourceID: "7", Health: m.health}}}}
}

// agentWith has a pod that runs already, and is yet to be told of it.
func agentWith(t *testing.T, m *machine) (*rig, *host, *v1.Pod) {
	h, p := newHost(t), podOf("p", "1/1/64Mi/64Mi")
	h.run(p)
	n := agentOn(t, h, t.TempDir())
	n.parts = append(n.parts, m)
	return n, h, p
}

func TestRunningContainersFollowTheirPinning(t *testing.T) {
	m := &machine{pin: parts.Pinning{CPUs: "0-1"}}
	n, h, p := agentWith(t, m)
	steps := func(want string) {
		t.Helper()
		if p = n.tell(p); h.took() != want {
			t.Errorf("with %+v not: %s", m.pin, want)
		}
	}
	steps("p-a 1024/100000/64 on 0-1, pod p 1024/100000/64")
	steps("")
	m.pin.CPUs = "0"
	steps("p-a 1024/100000/64 on 0")
	m.pin = parts.Pinning{CPUs: "1", Exclusive: true}
	steps("p-a 1024/-1/64 on 1, pod p 1024/0/64")
	p = asks(p, "1/1/128Mi/128Mi")
	steps("pod p 1024/0/128, p-a 1024/-1/128 on 1")

	m.pin.CPUs, h.refuse = "0", errors.New("busy")
	steps("")
	h.refuse = nil
	w := n.workers[p.UID]
	w.pins.failed = w.pins.failed.Add(-time.Hour) // the time passes
	steps("p-a 1024/-1/128 on 0")

	m.resize = errors.New("its own")
	had := p
	n.want(n.tell(asks(p, "2/2/128Mi/128Mi")), "PodResizePending Infeasible", had, had)
}

func TestAContainerIsMadeInItsPlace(t *testing.T) {
	n, _, p := agentWith(t, &machine{pin: parts.Pinning{CPUs: "1", Memory: "0", Exclusive: true}})
	p.Spec.EnableServiceLinks, p.Spec.Containers[0].Args = new(bool), []string{"$(GPUS)"}
	n.tell(p)
	cfg, err := n.workers[p.UID].containerConfig(t.Context(), p, &p.Spec.Containers[0], &runtimeapi.Image{}, &pods.Sandbox{}, pods.Input{}, 0)
	if err != nil {
		t.Fatal(err)
	}
	r := cfg.Linux.Resources
	if got := fmt.Sprintln(r.CpusetCpus, r.CpusetMems, r.CpuQuota, cfg.Args); got != "1 0 -1 [7]\n" {
		t.Error(got)
	}
}

func TestTheHealthOfDevicesIsInTheStatus(t *testing.T) {
	m := &machine{health: v1.ResourceHealthStatusHealthy}
	n, h, p := agentWith(t, m)
	p.Spec.RestartPolicy = v1.RestartPolicyNever
	is := func(want v1.ResourceHealthStatus) {
		t.Helper()
		p = n.tell(p)
		if got := p.Status.ContainerStatuses[0].AllocatedResourcesStatus; len(got) != 1 || got[0].Resources[0].Health != want {
			t.Fatalf("%v, want %s", got, want)
		}
	}
	is(v1.ResourceHealthStatusHealthy)
	m.health = v1.ResourceHealthStatusUnhealthy
	is(v1.ResourceHealthStatusUnhealthy)
	m.health, h.containers["p-a"].State = "", runtimeapi.ContainerState_CONTAINER_EXITED
	is(v1.ResourceHealthStatusUnhealthy)
}

// The Node has none of the devices while their plugin is away: that is no refusal.
func TestAPartSaysWhetherAPodWaitsOrFails(t *testing.T) {
	m := &machine{prepare: &parts.Failure{Reason: "FailedAllocation", Err: errors.New("away")}}
	n, _, p := agentWith(t, m)
	n.node.Told(&v1.Node{Status: v1.NodeStatus{Allocatable: v1.ResourceList{"a/gpu": resource.MustParse("0")}}})
	p.Spec.Containers[0].Resources.Requests["a/gpu"] = resource.MustParse("1")
	n.tell(p)
	w := n.workers[p.UID]
	if e := <-n.events.Events; e != "Warning FailedAllocation away" || w.stop != nil {
		t.Fatalf("%s, %+v", e, w.stop)
	}

	m.prepare = &parts.Refusal{Reason: "TopologyAffinityError", Err: errors.New("too far")}
	w.known.PrepareAfter = time.Now().Add(time.Hour)
	n.PodChanged(p.UID)
	n.goOn(p)
	if s := w.stop; s == nil || s.Reason != "TopologyAffinityError" || !strings.HasSuffix(s.Message, "too far") {
		t.Errorf("ended as %+v", s)
	}
}
