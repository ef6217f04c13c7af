package node

import (
	"cmp"
	"context"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"
	ktypes "k8s.io/kubelet/pkg/types"

	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
	"github.com/tripod-cluster/tripod/nodeagent/config"
	"github.com/tripod-cluster/tripod/nodeagent/cri"
	"github.com/tripod-cluster/tripod/nodeagent/feature"
)

// fakeHost is the runtime and the volume driver. The commands "fail", "slow" and "hang" do what they say.
type fakeHost struct {
	config config.Config
	pods   []*v1.Pod
	// running has an entry for each pod with a sandbox.
	running    map[string]bool
	views      map[string]sitebackup.View
	onCapture  func(sitebackup.CaptureRequest) error
	cleanupErr error

	mu            sync.Mutex
	calls, events []string
}

func newFakeHost(t *testing.T) *fakeHost {
	return &fakeHost{config: config.Config{StateDir: t.TempDir()}, running: map[string]bool{}, views: map[string]sitebackup.View{}}
}

func (h *fakeHost) newManager() *Manager {
	return New(Config{
		Node:    &feature.Node{Log: slog.New(slog.DiscardHandler), Config: func() config.Config { return h.config }},
		Drivers: map[string]sitebackup.VolumeDriver{"fake": h}, Runtime: h,
		Pods:      func() []*v1.Pod { return h.pods },
		PodCgroup: func(uid types.UID) (string, error) { return "/" + string(uid), nil },
		Warn:      func(_ *v1.Pod, _, message string) { h.events = append(h.events, message) },
	})
}

// addPod adds a running pod that uses the PVC "raw".
func (h *fakeHost) addPod(name, pre, post string) *v1.Pod {
	pod := &v1.Pod{
		ObjectMeta: metav1.ObjectMeta{Namespace: "shop", Name: name, UID: types.UID(name), Annotations: map[string]string{
			"pre.hook.backup.velero.io/command": pre, "post.hook.backup.velero.io/command": post,
		}},
		Spec: v1.PodSpec{
			InitContainers: []v1.Container{{Name: "sidecar"}},
			Containers:     []v1.Container{{Name: "main"}},
			Volumes:        []v1.Volume{{Name: "data", VolumeSource: v1.VolumeSource{PersistentVolumeClaim: &v1.PersistentVolumeClaimVolumeSource{ClaimName: "raw"}}}},
		},
	}
	h.pods, h.running[name] = append(h.pods, pod), true
	return pod
}

func (h *fakeHost) record(call string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.calls = append(h.calls, call)
}

func (h *fakeHost) wantCalls(t *testing.T, want string) {
	t.Helper()
	poll.UntilEqual(t, 30*time.Second, "the calls", want, func() string {
		h.mu.Lock()
		defer h.mu.Unlock()
		return strings.Join(h.calls, " ")
	})
}

func (h *fakeHost) ListPodSandbox(ctx context.Context, filter *runtimeapi.PodSandboxFilter) (list []*runtimeapi.PodSandbox, _ error) {
	if _, exists := h.running[filter.LabelSelector[ktypes.KubernetesPodUIDLabel]]; exists {
		list = append(list, &runtimeapi.PodSandbox{})
	}
	return list, ctx.Err()
}

func (h *fakeHost) ListContainers(ctx context.Context, filter *runtimeapi.ContainerFilter) (list []*runtimeapi.Container, _ error) {
	if uid := filter.LabelSelector[ktypes.KubernetesPodUIDLabel]; h.running[uid] {
		list = append(list, &runtimeapi.Container{Id: uid, Metadata: &runtimeapi.ContainerMetadata{Name: "main"}})
	}
	return list, ctx.Err()
}

func (h *fakeHost) ExecSync(ctx context.Context, id string, command []string, timeout time.Duration) (stdout, stderr []byte, err error) {
	h.record(id + ":" + command[0])
	switch command[0] {
	case "fail":
		return nil, []byte("private output"), &cri.ExitError{Code: 3}
	case "slow":
		<-time.After(timeout)
	case "hang":
		<-ctx.Done()
	}
	return nil, nil, ctx.Err()
}

func (h *fakeHost) Recover(context.Context) error {
	h.record("recover")
	return h.cleanupErr
}

func (h *fakeHost) Capture(ctx context.Context, request sitebackup.CaptureRequest) (capture sitebackup.Capture, err error) {
	if err = request.BeforeFreeze(ctx); err == nil && h.onCapture != nil {
		err = h.onCapture(request)
	}
	if err != nil {
		return capture, err
	}
	h.record("capture" + strings.Join(slices.Sorted(slices.Values(request.Cgroups)), ""))
	for _, volume := range request.Volumes {
		capture.Views = append(capture.Views, h.views[volume.Handle])
	}
	capture.Pause, capture.Release = time.Second, func(ctx context.Context) error {
		if ctx.Err() == nil {
			h.record("release")
		}
		return cmp.Or(ctx.Err(), h.cleanupErr)
	}
	if !slices.ContainsFunc(capture.Views, func(v sitebackup.View) bool { return v.Method == sitebackup.MethodLive }) {
		request.AfterThaw()
	}
	return capture, nil
}

func (h *fakeHost) Fill(_ context.Context, request sitebackup.FillRequest, write func(sitebackup.View) error) error {
	return write(h.views[request.Handle])
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// wantText takes an empty want to mean no text at all.
func wantText(t *testing.T, got, want string) {
	t.Helper()
	if !strings.Contains(got, want) || want == "" && got != "" {
		t.Errorf("got %q, want %q", got, want)
	}
}
