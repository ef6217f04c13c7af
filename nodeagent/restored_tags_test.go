package nodeagent

import (
	"context"
	"log/slog"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	v1 "k8s.io/api/core/v1"
	internalapi "k8s.io/cri-api/pkg/apis"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/tripod-cluster/tripod/nodeagent/images"
	"github.com/tripod-cluster/tripod/nodeagent/internal/checkpoint"
	"github.com/tripod-cluster/tripod/nodeagent/pods"
)

const newerContent, restoredContent = "sha256:newer", "sha256:restored"

// rolledBackTag has newer content for every tag until it is pulled.
type rolledBackTag struct {
	internalapi.ImageManagerService
	pulls atomic.Int32
}

func (r *rolledBackTag) ImageStatus(context.Context, *runtimeapi.ImageSpec, bool) (*runtimeapi.ImageStatusResponse, error) {
	id := newerContent
	if r.pulls.Load() > 0 {
		id = restoredContent
	}
	return &runtimeapi.ImageStatusResponse{Image: &runtimeapi.Image{Id: id, RepoDigests: []string{"docker.io/library/shop@" + id}}}, nil
}

func (r *rolledBackTag) PullImage(context.Context, *runtimeapi.ImageSpec, *runtimeapi.AuthConfig, *runtimeapi.PodSandboxConfig) (string, error) {
	r.pulls.Add(1)
	return restoredContent, nil
}

func TestPullImage_RestoredTagWithALatePeer(t *testing.T) {
	for _, c := range []struct {
		name              string
		outage            time.Duration
		isOffline, hasRun bool
		want              string
		wantStartWithin   time.Duration
	}{
		{name: "new pod and a busy peer", outage: 20 * time.Second, want: restoredContent, wantStartWithin: time.Minute},
		{name: "new pod and a long outage", outage: time.Hour, want: restoredContent, wantStartWithin: time.Hour + time.Minute},
		{name: "boot without a peer", outage: time.Hour, isOffline: true, want: newerContent, wantStartWithin: 3 * time.Second},
		{name: "restart without a peer", outage: time.Hour, hasRun: true, want: newerContent, wantStartWithin: 3 * time.Second},
	} {
		t.Run(c.name, func(t *testing.T) {
			n, pod, runtime := agentOn(t, newHost(t), t.TempDir()), podOf("p", "-/-/-/-"), &rolledBackTag{}
			container := &pod.Spec.Containers[0]
			container.Image, container.ImagePullPolicy = "shop:1", v1.PullIfNotPresent
			n.watch.onPodAddedOrChanged(pod)
			known, in := n.workers.get(pod.UID), pods.Input{Pod: pod.DeepCopy()}
			if c.isOffline {
				checkpoint.MarkOffline(in.Pod)
			}
			if c.hasRun {
				in.Containers = []pods.Container{{Name: container.Name, State: pods.Exited}}
			}
			synctest.Test(t, func(t *testing.T) {
				peerIsBack := time.Now().Add(c.outage)
				n.images.importer.Images = runtime
				n.images.puller = &images.Puller{
					Images: runtime, Imported: func(string) bool { return false },
					Pulled: images.OpenPullRecords(filepath.Join(t.TempDir(), "pulled.json"), slog.New(slog.DiscardHandler)),
					RestoredDigest: func(ctx context.Context, _ string) (string, error) {
						select {
						case <-ctx.Done():
							return "", ctx.Err()
						case <-time.After(max(time.Until(peerIsBack), 5*time.Second)):
							return restoredContent, nil
						}
					},
				}
				w := newWorker(known.deps, known.ref)
				w.pullImage(t.Context(), in.Pod, pods.Action{Container: container.Name}, mustAwaitTagCheck(in, container.Name))
				<-time.After(c.wantStartWithin)
				w.lock(func() {
					if got := w.images[container.Name].GetId(); got != c.want {
						t.Errorf("got the image %q for the start, want %s", got, c.want)
					}
				})
				w.wg.Wait()
			})
			warned := false
			for len(n.events.Events) > 0 {
				warned = strings.Contains(<-n.events.Events, "ImageNewerThanRestore") || warned
			}
			if pulls := runtime.pulls.Load(); pulls != 1 || warned != (c.want == newerContent) {
				t.Errorf("got %d pulls and a warning: %t, want one pull, and a warning only if the newer content was started", pulls, warned)
			}
		})
	}
}
