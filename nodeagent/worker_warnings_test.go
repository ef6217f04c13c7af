package nodeagent

import (
	"context"
	"errors"
	"os"
	"strings"
	"testing"
	"time"

	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/kubernetes/fake"
	ktesting "k8s.io/client-go/testing"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
	"github.com/tripod-cluster/tripod/nodeagent/status"
)

// runUntilEvent runs the pod's worker until it records an event with the given prefix.
func (n *rig) runUntilEvent(p *v1.Pod, want string) {
	n.t.Helper()
	ctx, cancel := context.WithCancel(context.Background()) // As in noded, the context has no deadline.
	defer cancel()
	timeout := time.After(time.Minute)
	w, done := n.workers.get(p.UID), make(chan struct{})
	go func() { defer close(done); w.run(ctx) }()
	defer func() { cancel(); <-done }()
	var all []string
	for {
		select {
		case e := <-n.events.Events:
			if strings.HasPrefix(e, want) {
				return
			}
			all = append(all, e)
		case <-timeout:
			n.t.Errorf("got events %q, want %q", all, want)
			return
		}
	}
}

// olderSandbox returns an earlier sandbox of the pod that is still ready.
func olderSandbox(h *host) *runtimeapi.PodSandbox {
	return &runtimeapi.PodSandbox{Id: "old", Labels: h.boxes[0].Labels}
}

// unstartedContainerStatus returns a container that was created but never started.
func (h *host) unstartedContainerStatus() *runtimeapi.ContainerStatus {
	return &runtimeapi.ContainerStatus{Id: "p-0", Labels: h.containers["p-a"].Labels, State: runtimeapi.ContainerState_CONTAINER_CREATED}
}

// Every failure that blocks a pod appears in its events, because only the node's operator can read the journal.
func TestWorker_FailureCausesEvent(t *testing.T) {
	broken := errors.New("broken")
	for name, c := range map[string]struct {
		fails   string
		deleted bool // the pod was deleted
		setup   func(h *host, p *v1.Pod, dir string)
		want    string
	}{
		"sandbox":                {"RunPodSandbox", false, func(h *host, _ *v1.Pod, _ string) { h.boxes, h.containers = nil, nil }, "Warning FailedCreatePodSandBox"},
		"stop an older sandbox":  {"StopPodSandbox", false, func(h *host, _ *v1.Pod, _ string) { h.boxes = append(h.boxes, olderSandbox(h)) }, "Warning FailedKillPod error killing pod: stop sandbox"},
		"stop its sandbox":       {"StopPodSandbox", true, nil, "Warning FailedKillPod error killing pod: stop sandbox"},
		"stop its container":     {"StopContainer", true, nil, "Warning FailedKillPod error killing pod: stop container a"},
		"removal of a container": {"RemoveContainer", false, func(h *host, p *v1.Pod, _ string) { h.containers["p-0"] = h.unstartedContainerStatus() }, "Warning FailedSync error syncing pod: remove container"},
		"state of a container":   {"ContainerStatus", false, nil, "Warning FailedSync error syncing pod: status of container"},
		"remove its cgroup":      {"cgroups", true, nil, "Warning FailedKillPod error killing pod: "},
		"log directory": {"", false, func(_ *host, _ *v1.Pod, dir string) { _ = os.WriteFile(dir+"/logs", nil, 0o600) },
			"Warning FailedCreatePodContainer unable to create the pod's log directory"},
		"volume": {"", false, func(_ *host, p *v1.Pod, _ string) {
			p.Spec.Volumes = []v1.Volume{{Name: "v", VolumeSource: v1.VolumeSource{ConfigMap: &v1.ConfigMapVolumeSource{LocalObjectReference: v1.LocalObjectReference{Name: "none"}}}}}
			p.Spec.Containers[0].VolumeMounts = []v1.VolumeMount{{Name: "v", MountPath: "/v"}}
		}, "Warning FailedMount"},
	} {
		t.Run(name, func(t *testing.T) {
			h, dir, p := newHost(t), t.TempDir(), podOf("p", "-/-/-/-")
			h.run(p)
			if c.setup != nil {
				c.setup(h, p, dir)
			}
			h.fails = map[string]error{c.fails: broken}
			if c.deleted {
				now := metav1.Now()
				p.DeletionTimestamp = &now
			}
			n := agentOn(t, h, dir)
			n.watch.onPodAddedOrChanged(p)
			n.runUntilEvent(p, c.want)
		})
	}
}

// The API server may reject the final deletion of a pod, for example because of a webhook.
func TestWorker_RejectedDeletionCausesEvent(t *testing.T) {
	h, p := newHost(t), podOf("p", "-/-/-/-")
	h.run(p)
	now := metav1.Now()
	p.DeletionTimestamp = &now
	n := agentOn(t, h, t.TempDir())
	c := fake.NewClientset(p)
	c.PrependReactor("delete", "pods", func(ktesting.Action) (bool, runtime.Object, error) {
		return true, nil, errors.New("denied by a webhook")
	})
	n.status = status.NewManager(c, n.cfg.Logger, nil)
	n.rewire()
	n.watch.onPodAddedOrChanged(p)
	n.runUntilEvent(p, "Warning FailedKillPod error killing pod: delete pod ns/p: denied by a webhook")
}

// A ConfigMap volume that cannot be refreshed causes an event. The pod keeps running with the old content.
func TestWorker_FailedVolumeRefreshCausesEvent(t *testing.T) {
	h, p := newHost(t), podOf("p", "-/-/-/-")
	h.run(p)
	p.Spec.Volumes = []v1.Volume{{Name: "v", VolumeSource: v1.VolumeSource{ConfigMap: &v1.ConfigMapVolumeSource{LocalObjectReference: v1.LocalObjectReference{Name: "cm"}}}}}
	p.Spec.Containers[0].VolumeMounts = []v1.VolumeMount{{Name: "v", MountPath: "/v"}}
	n := agentOn(t, h, t.TempDir())
	n.env.objectCache.client = fake.NewClientset(&v1.ConfigMap{ObjectMeta: metav1.ObjectMeta{Namespace: "ns", Name: "cm"}, Data: map[string]string{"a": "1"}})
	n.tell(p)
	w := n.workers.get(p.UID)
	w.refreshed = time.Time{} // Make the refresh due.
	n.env.objectCache.client, n.env.objectCache.have = fake.NewClientset(), map[string]object{}
	n.runUntilEvent(p, `Warning FailedMount volume "v": configmap "cm" not found`)
}

// If a pod's cgroup was removed, it is recreated before the next sandbox attempt, without a restart of noded.
func TestWorker_PreparesAgainAfterSandboxFailure(t *testing.T) {
	h, p := newHost(t), podOf("p", "-/-/-/-")
	n := agentOn(t, h, t.TempDir())
	n.watch.onPodAddedOrChanged(p)
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() { defer close(done); n.workers.get(p.UID).run(ctx) }()
	defer func() { cancel(); <-done }()
	poll.Until(t, time.Minute, "the pod's cgroup is reconciled again", func() bool { return h.calls("pod p") >= 2 })
}

func TestReportSyncError_StartingRuntimeIsNoFaultOfThePod(t *testing.T) {
	p := podOf("p", "-/-/-/-")
	n := agentOn(t, newHost(t), t.TempDir())
	n.watch.onPodAddedOrChanged(p)
	for range 2 {
		n.workers.get(p.UID).reportSyncError("stop", killError{errors.New("rpc error: code = Unknown desc = server is not initialized yet")})
	}
	for len(n.events.Events) > 0 {
		if event := <-n.events.Events; strings.HasPrefix(event, "Warning") {
			t.Errorf("got the event %q, want no warning", event)
		}
	}
}

func TestWorker_KillStepThatSucceedsAtItsRetryCausesNoWarning(t *testing.T) {
	for _, call := range []string{"StopContainer", "StopPodSandbox", "ListContainers"} {
		t.Run(call, func(t *testing.T) {
			t.Parallel()
			h, p := newHost(t), podOf("p", "-/-/-/-")
			h.run(p)
			h.failsOnce = map[string]error{call: errors.New("ttrpc: closed")}
			n := agentOn(t, h, t.TempDir())
			p.DeletionTimestamp = new(metav1.Now())
			n.watch.onPodAddedOrChanged(p)
			ctx, cancel := context.WithCancel(t.Context())
			w, done := n.workers.get(p.UID), make(chan struct{})
			go func() { defer close(done); w.run(ctx) }()
			poll.Until(t, time.Minute, "the pod is cleaned up", w.CleanedUp)
			cancel()
			<-done
			h.mu.Lock()
			defer h.mu.Unlock()
			if len(h.failsOnce) > 0 {
				t.Fatalf("got no call of %s, want one that fails", call)
			}
			for len(n.events.Events) > 0 {
				if event := <-n.events.Events; strings.HasPrefix(event, "Warning") {
					t.Errorf("got the event %q, want no warning", event)
				}
			}
		})
	}
}
