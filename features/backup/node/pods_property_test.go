package node

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	v1 "k8s.io/api/core/v1"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"
	ktypes "k8s.io/kubelet/pkg/types"
	"pgregory.net/rapid"

	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/internal/testsupport/property"
	"github.com/tripod-cluster/tripod/nodeagent/cri"
)

// podState is a pod's phase with its running containers.
type podState struct {
	name    string
	phase   v1.PodPhase
	running []string
}

var podStates = []podState{
	{name: "running", phase: v1.PodRunning, running: []string{"main", "sidecar"}},
	{name: "crashing beside its sidecar", phase: v1.PodRunning, running: []string{"sidecar"}},
	{name: "terminating after its sidecar", phase: v1.PodRunning, running: []string{"main"}},
	{name: "initializing", phase: v1.PodPending, running: []string{"init"}},
	{name: "pending", phase: v1.PodPending},
	{name: "crashing", phase: v1.PodRunning},
	{name: "completed", phase: v1.PodSucceeded},
}

// changingRuntime stops containers at given steps of a job. Each hook and the capture is a step.
type changingRuntime struct {
	*fakeHost
	// containers has the running containers as POD/NAME, which is also their ID.
	containers map[string]bool
	// stops has a container or a pod's prefix for some steps.
	stops map[int]string
	steps int
	// started has the hooks as "PHASE POD/NAME", and the capture.
	started []string
}

func (r *changingRuntime) step(name string) {
	r.started = append(r.started, name)
	prefix, stops := r.stops[r.steps]
	r.steps++
	for id := range r.containers {
		if stops && strings.HasPrefix(id, prefix) {
			delete(r.containers, id)
		}
	}
}

func (r *changingRuntime) ListContainers(_ context.Context, filter *runtimeapi.ContainerFilter) (list []*runtimeapi.Container, _ error) {
	for id := range r.containers {
		if name, found := strings.CutPrefix(id, filter.LabelSelector[ktypes.KubernetesPodUIDLabel]+"/"); found {
			list = append(list, &runtimeapi.Container{Id: id, Metadata: &runtimeapi.ContainerMetadata{Name: name}})
		}
	}
	return list, nil
}

func (r *changingRuntime) ExecSync(_ context.Context, id string, command []string, _ time.Duration) (stdout, stderr []byte, err error) {
	if r.step(command[0] + " " + id); !r.containers[id] {
		return nil, nil, &cri.ExitError{Code: killedExitCode}
	}
	return nil, nil, nil
}

// drawPods adds the pods, and returns their hooks as "PHASE POD/NAME".
func (r *changingRuntime) drawPods(t *rapid.T) (hooks []string) {
	var stoppable []string
	for i := range rapid.IntRange(1, 4).Draw(t, "pods") {
		name, state := fmt.Sprint("p", i), rapid.SampledFrom(podStates).Draw(t, "state")
		pod := r.addPod(name, "", "")
		pod.Status.Phase, pod.Spec.InitContainers = state.phase, append(pod.Spec.InitContainers, v1.Container{Name: "init"})
		stoppable = append(stoppable, name+"/")
		for _, container := range state.running {
			r.containers[name+"/"+container] = true
			stoppable = append(stoppable, name+"/"+container)
		}
		for _, phase := range []string{"pre", "post"} {
			container := rapid.SampledFrom([]string{"main", "sidecar", "init", ""}).Draw(t, "container of the "+phase+" hook")
			if container == "" {
				continue
			}
			pod.Annotations[phase+sitebackup.HookDomain+"command"] = phase
			pod.Annotations[phase+sitebackup.HookDomain+"container"] = container
			if !hasEnded(pod) {
				hooks = append(hooks, phase+" "+name+"/"+container)
			}
		}
	}
	r.stops = rapid.MapOfN(rapid.IntRange(0, 5), rapid.SampledFrom(stoppable), 0, 3).Draw(t, "stops")
	return hooks
}

// The runtime and the driver are simulated. The job, its hooks, restic and the gateway are real.
func TestProperty_VolumeIsSavedWhateverItsPodsDo(t *testing.T) {
	n, view := startNode(t), blockView(t, []byte("data"))
	defer n.grant(t, "pvc-raw-1", sitebackup.AppendOnly)()
	initialized := false
	property.Check(t, 12, func(rt *rapid.T) {
		r := &changingRuntime{fakeHost: newFakeHost(t), containers: map[string]bool{}}
		r.views["raw"] = view
		r.onCapture = func(sitebackup.CaptureRequest) error { r.step("capture"); return nil }
		hooks := r.drawPods(rt)
		m := r.newManager()
		m.cfg.Runtime, m.hooks.runtime, m.cfg.PeerTransport, m.findRestic = r, r, n.manager.cfg.PeerTransport, n.manager.findRestic
		close(m.recovered)
		job := backupOf("raw")
		job.Gateway, job.Driver, job.Backup.Volumes[0].Init = n.gatewayURL, "fake", !initialized
		initialized = true

		results, err := m.runJob(rt.Context(), job, &progressTracker{})
		if err != nil || results[0].Outcome != sitebackup.Saved {
			rt.Fatalf("got %+v and %v after %q, want a saved volume", results, err, r.started)
		}
		if distinct := slices.Compact(slices.Sorted(slices.Values(r.started))); len(distinct) != len(r.started) {
			rt.Fatalf("got %q, want no hook twice", r.started)
		}
		for _, hook := range hooks {
			phase, id, _ := strings.Cut(hook, " ")
			pod, _, _ := strings.Cut(id, "/")
			switch i := slices.Index(r.started, hook); {
			case i < 0 && r.containers[id]:
				rt.Fatalf("got %q, want %q, whose container ran all the time", r.started, hook)
			case i < 0 && !strings.Contains(results[0].Reason, "shop/"+pod):
				rt.Fatalf("got the reason %q, want a warning that %q was skipped", results[0].Reason, hook)
			case i >= 0 && (phase == "pre") != (i < slices.Index(r.started, "capture")):
				rt.Fatalf("got %q, want the capture between the pre hooks and the post hooks", r.started)
			}
		}
	})
}
