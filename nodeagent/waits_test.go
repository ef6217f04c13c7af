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

	"github.com/tripod-cluster/tripod/internal/poll"
	"github.com/tripod-cluster/tripod/nodeagent/status"
)

// says lets the pod's worker work until an event begins with what is wanted.
func (n *rig) says(p *v1.Pod, want string) {
	n.t.Helper()
	ctx, cancel := context.WithCancel(context.Background()) // no deadline, as noded has none
	defer cancel()
	late := time.After(time.Minute)
	w, done := n.workers[p.UID], make(chan struct{})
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
		case <-late:
			n.t.Errorf("no event %q, but %q", want, all)
			return
		}
	}
}

// former is a sandbox from before the pod's, and ready still.
func former(h *host) *runtimeapi.PodSandbox {
	return &runtimeapi.PodSandbox{Id: "old", Labels: h.boxes[0].Labels}
}

// created is a container that never started.
func (h *host) created() *runtimeapi.ContainerStatus {
	return &runtimeapi.ContainerStatus{Id: "p-0", Labels: h.containers["p-a"].Labels, State: runtimeapi.ContainerState_CONTAINER_CREATED}
}

// Whatever a pod waits for on this node, its events say so: the journal is for whoever runs the node.
func TestAPodSaysWhatItWaitsFor(t *testing.T) {
	broken := errors.New("broken")
	for name, c := range map[string]struct {
		fails string
		ends  bool // the pod was deleted
		with  func(h *host, p *v1.Pod, dir string)
		want  string
	}{
		"sandbox":                 {"RunPodSandbox", false, func(h *host, _ *v1.Pod, _ string) { h.boxes, h.containers = nil, nil }, "Warning FailedCreatePodSandBox"},
		"end of an older sandbox": {"StopPodSandbox", false, func(h *host, _ *v1.Pod, _ string) { h.boxes = append(h.boxes, former(h)) }, "Warning FailedKillPod error killing pod: stop sandbox"},
		"end of its sandbox":      {"StopPodSandbox", true, nil, "Warning FailedKillPod error killing pod: stop sandbox"},
		"end of its container":    {"StopContainer", true, nil, "Warning FailedKillPod error killing pod: stop container a"},
		"removal of a container":  {"RemoveContainer", false, func(h *host, p *v1.Pod, _ string) { h.containers["p-0"] = h.created() }, "Warning FailedSync error syncing pod: remove container"},
		"state of a container":    {"ContainerStatus", false, nil, "Warning FailedSync error syncing pod: status of container"},
		"control group, ending":   {"cgroups", true, nil, "Warning FailedKillPod error killing pod: "},
		"log directory": {"", false, func(_ *host, _ *v1.Pod, dir string) { _ = os.WriteFile(dir+"/logs", nil, 0o600) },
			"Warning FailedCreatePodContainer unable to make the directory of its logs"},
		"volume": {"", false, func(_ *host, p *v1.Pod, _ string) {
			p.Spec.Volumes = []v1.Volume{{Name: "v", VolumeSource: v1.VolumeSource{ConfigMap: &v1.ConfigMapVolumeSource{LocalObjectReference: v1.LocalObjectReference{Name: "none"}}}}}
			p.Spec.Containers[0].VolumeMounts = []v1.VolumeMount{{Name: "v", MountPath: "/v"}}
		}, "Warning FailedMount"},
	} {
		t.Run(name, func(t *testing.T) {
			h, dir, p := newHost(t), t.TempDir(), podOf("p", "-/-/-/-")
			h.run(p)
			if c.with != nil {
				c.with(h, p, dir)
			}
			h.fails = map[string]error{c.fails: broken}
			if c.ends {
				now := metav1.Now()
				p.DeletionTimestamp = &now
			}
			n := agentOn(t, h, dir)
			n.podTold(p)
			n.says(p, c.want)
		})
	}
}

// The API may refuse the last step of a pod's end, as a webhook does.
func TestAPodThatCannotBeDeletedSaysSo(t *testing.T) {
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
	n.podTold(p)
	n.says(p, "Warning FailedKillPod error killing pod: delete pod ns/p: denied by a webhook")
}

// A volume that cannot follow its ConfigMap says so, while the pod goes on with what it has.
func TestAVolumeThatCannotFollowSaysSo(t *testing.T) {
	h, p := newHost(t), podOf("p", "-/-/-/-")
	h.run(p)
	p.Spec.Volumes = []v1.Volume{{Name: "v", VolumeSource: v1.VolumeSource{ConfigMap: &v1.ConfigMapVolumeSource{LocalObjectReference: v1.LocalObjectReference{Name: "cm"}}}}}
	p.Spec.Containers[0].VolumeMounts = []v1.VolumeMount{{Name: "v", MountPath: "/v"}}
	n := agentOn(t, h, t.TempDir())
	n.objects.client = fake.NewClientset(&v1.ConfigMap{ObjectMeta: metav1.ObjectMeta{Namespace: "ns", Name: "cm"}, Data: map[string]string{"a": "1"}})
	n.tell(p)
	w := n.workers[p.UID]
	w.refreshed = time.Time{} // long ago
	n.objects.client, n.objects.have = fake.NewClientset(), map[string]object{}
	n.says(p, `Warning FailedMount volume "v": configmap "cm" not found`)
}

// A pod's control group that somebody removed is made again before the next try, not when noded is restarted.
func TestAFailedSandboxIsPreparedForAnew(t *testing.T) {
	h, p := newHost(t), podOf("p", "-/-/-/-")
	n := agentOn(t, h, t.TempDir())
	n.podTold(p)
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() { defer close(done); n.workers[p.UID].run(ctx) }()
	defer func() { cancel(); <-done }()
	poll.Until(t, time.Minute, "the pod's cgroup is reconciled again", func() bool { return h.calls("pod p") >= 2 })
}
