package sandboxcheck

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/tripod-cluster/tripod/internal/host/containerdinfo"
)

type fakeRuntime struct {
	present, pullable atomic.Bool
	pulls             atomic.Int32
	sandboxes         []*runtimeapi.PodSandbox
}

func (r *fakeRuntime) ImageStatus(context.Context, *runtimeapi.ImageSpec, bool) (*runtimeapi.ImageStatusResponse, error) {
	if r.present.Load() {
		return &runtimeapi.ImageStatusResponse{Image: &runtimeapi.Image{}}, nil
	}
	return &runtimeapi.ImageStatusResponse{}, nil
}

func (r *fakeRuntime) PullImage(context.Context, *runtimeapi.ImageSpec, *runtimeapi.AuthConfig, *runtimeapi.PodSandboxConfig) (string, error) {
	r.pulls.Add(1)
	if !r.pullable.Load() {
		return "", errors.New("no such host")
	}
	r.present.Store(true)
	return "id", nil
}

func (r *fakeRuntime) ListPodSandbox(context.Context, *runtimeapi.PodSandboxFilter) ([]*runtimeapi.PodSandbox, error) {
	return r.sandboxes, nil
}

// startChecker returns a function that checks, lets the Checker react, and checks again.
func startChecker(t *testing.T, runtime *fakeRuntime, settings containerdinfo.Settings, imported chan struct{}) func() error {
	c := New(Config{Runtime: runtime, SandboxImage: "tripod.local/pause:1", ArchivesImported: imported, OnChange: func() {},
		Settings: func(context.Context) (containerdinfo.Settings, error) { return settings, nil }})
	go c.Run(t.Context())
	return func() error {
		_ = c.Check(t.Context())
		time.Sleep(2 * pullRetryDelay)
		synctest.Wait()
		return c.Check(t.Context())
	}
}

func TestCheck_MissingImageFailsUntilItCanBePulled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		runtime, imported := &fakeRuntime{}, make(chan struct{})
		check := startChecker(t, runtime, containerdinfo.Settings{SandboxImage: "example.test/pause:3"}, imported)
		if err := check(); !errors.Is(err, ErrPending) || runtime.pulls.Load() != 0 {
			t.Errorf("during the import: got %v after %d pulls, want ErrPending and no pull", err, runtime.pulls.Load())
		}
		close(imported)
		err := check()
		for _, want := range []string{"example.test/pause:3", `sandbox_image = "tripod.local/pause:1"`, "no such host"} {
			if err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("after a failed pull: got %v, want %q in it", err, want)
			}
		}
		runtime.pullable.Store(true)
		if err := check(); err != nil {
			t.Errorf("with a registry: got %v, want no error", err)
		}
	})
}

func TestCheck_AcceptsWorkingRuntimes(t *testing.T) {
	for name, c := range map[string]struct {
		settings containerdinfo.Settings
		present  bool
	}{
		"the operator's own image":             {containerdinfo.Settings{SandboxImage: "own", IgnoresMirrors: true}, true},
		"unknown settings":                     {},
		"a sandbox disproves the file's image": {settings: containerdinfo.Settings{SandboxImage: "unused", SandboxImageFromFile: true, StartedAt: time.Unix(0, 1)}},
	} {
		synctest.Test(t, func(t *testing.T) {
			runtime := &fakeRuntime{sandboxes: []*runtimeapi.PodSandbox{{CreatedAt: 2}}}
			runtime.present.Store(c.present)
			if err := startChecker(t, runtime, c.settings, nil)(); err != nil {
				t.Errorf("%s: got %v, want no error", name, err)
			}
		})
	}
}
