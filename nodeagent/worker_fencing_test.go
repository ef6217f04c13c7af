package nodeagent

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"

	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/tripod-cluster/tripod/api/fencing/agentapi"
	"github.com/tripod-cluster/tripod/nodeagent/internal/podfence"
)

// fixedFencingAgent always has the same status, and keeps the last list of pods.
type fixedFencingAgent struct {
	podfence.Agent
	status    agentapi.Status
	workloads agentapi.Workloads
}

func (a *fixedFencingAgent) Status(context.Context, string) (agentapi.Status, error) {
	return a.status, nil
}

func (a *fixedFencingAgent) SetWorkloads(_ context.Context, w agentapi.Workloads) (agentapi.Status, error) {
	a.workloads = w
	return a.status, nil
}

// agentWithFencing returns a node that had fencing on before noded started, and a pod of a StatefulSet.
func agentWithFencing(t *testing.T, h *host, agent *fixedFencingAgent) (*rig, *v1.Pod) {
	n, dir := agentOn(t, h, t.TempDir()), t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "noded.json"), []byte(`{"format":1}`), 0o600); err != nil {
		t.Fatal(err)
	}
	n.fencingConfig = podfence.Config{StateDir: dir, RuntimeDir: dir, Agent: agent, Logger: n.cfg.Logger}
	n.rewire()
	pod := podOf("db", "-/-/-/-")
	pod.OwnerReferences = []metav1.OwnerReference{{Kind: "StatefulSet", Controller: new(true)}}
	return n, pod
}

func TestFencing_PodWaitsWithAReason(t *testing.T) {
	for want, status := range map[string]agentapi.Status{"not granted": {}, "has been deleted": {Lease: "new", MayStart: true}} {
		n, pod := agentWithFencing(t, newHost(t), &fixedFencingAgent{status: status})
		replacement := pod.DeepCopy()
		replacement.UID = "replacement"
		if _, err := n.cfg.Client.CoreV1().Pods(pod.Namespace).Create(t.Context(), replacement, metav1.CreateOptions{}); err != nil {
			t.Fatal(err)
		}
		got := n.tell(pod).Status.ContainerStatuses[0].State.Waiting
		if got == nil || got.Reason != podfence.WaitingReason || !strings.Contains(got.Message, want) || !n.hasEvent(podfence.WaitingReason) {
			t.Errorf("got %+v, want a state and an event with %q", got, want)
		}
		if n.workers.get(pod.UID).snapshot().Prepared {
			t.Error("the pod's volumes were mounted")
		}
	}
}

func TestFencing_AdoptedAndForceDeletedPodsAreListed(t *testing.T) {
	h, agent := newHost(t), &fixedFencingAgent{status: agentapi.Status{Lease: "new", MayStart: true}}
	n, pod := agentWithFencing(t, h, agent)
	h.run(pod)
	h.run(podOf("deleted", "-/-/-/-"))
	if _, err := n.cfg.Client.CoreV1().Pods(pod.Namespace).Create(t.Context(), pod, metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}
	n.tell(pod)
	if len(agent.workloads.Pods) != 2 {
		t.Fatalf("got %+v, want both pods", agent.workloads)
	}
	for _, got := range agent.workloads.Pods {
		if len(got.Addresses) != 1 || got.WantsExemption {
			t.Errorf("got %+v, want a fenced pod with its address", got)
		}
	}
}

func TestFencing_FrozenPodIsNeitherEvictedNorStopped(t *testing.T) {
	h := newHost(t)
	n, pod := agentWithFencing(t, h, &fixedFencingAgent{status: agentapi.Status{Lease: "old", Armed: true, Blocked: true}})
	h.run(pod)
	if n.tell(pod); len(n.workers.Evictable()) > 0 {
		t.Error("a frozen pod can be evicted")
	}
	n.watch.onPodDelete(pod)
	if n.goOn(pod); h.calls("stopped") > 0 {
		t.Errorf("got the calls %q for a frozen pod, want none", h.took())
	}
}
