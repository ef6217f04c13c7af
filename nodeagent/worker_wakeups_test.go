package nodeagent

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	v1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
)

func TestWorker_DuplicateUpdateDoesNotWake(t *testing.T) {
	n, p := agentOn(t, newHost(t), t.TempDir()), podOf("p", "-/-/-/-")
	for _, c := range []struct {
		version string
		wakes   bool
	}{{"1", true}, {"1", false}, {"2", true}, {"1", false}} {
		p = p.DeepCopy()
		p.ResourceVersion = c.version
		n.watch.onPodAddedOrChanged(p)
		wake := n.workers.get(p.UID).wake
		if woken := len(wake) > 0; woken != c.wakes {
			t.Fatalf("version %s: got woken %v, want %v", c.version, woken, c.wakes)
		} else if woken {
			<-wake
		}
	}
}

func TestWorker_VolumeRefreshNeedsNoSync(t *testing.T) {
	h, p := newHost(t), podOf("p", "-/-/-/-")
	h.run(p)
	p.Spec.Volumes = []v1.Volume{{Name: "v", VolumeSource: v1.VolumeSource{DownwardAPI: &v1.DownwardAPIVolumeSource{
		Items: []v1.DownwardAPIVolumeFile{{Path: "name", FieldRef: &v1.ObjectFieldSelector{APIVersion: "v1", FieldPath: "metadata.name"}}}}}}}
	p.Spec.Containers[0].VolumeMounts = []v1.VolumeMount{{Name: "v", MountPath: "/v"}}
	n := agentOn(t, h, t.TempDir())
	n.tell(p)
	w, file := n.workers.get(p.UID), filepath.Join(n.volumes.PodDir(p.UID), "volumes", "v", "name")
	if err := os.WriteFile(file, []byte("old"), 0o644); err != nil {
		t.Fatal(err)
	}
	<-w.wake
	w.refreshed = time.Now().Add(-refreshEvery)

	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	wantsSync := make(chan bool, 1)
	go func() { wantsSync <- w.rest(ctx, nil) }()
	poll.Until(t, time.Minute, "the next refresh is planned", func() bool {
		at, ok := w.nextRefresh()
		return ok && time.Until(at) > 0
	})
	cancel()
	synced := <-wantsSync
	w.wg.Wait()
	if b, err := os.ReadFile(file); string(b) != "p" || synced || len(w.wake) > 0 {
		t.Errorf("got file %q (%v), sync %v and pending wake-up %v, want the pod's name and no sync", b, err, synced, len(w.wake) > 0)
	}
}

func TestWorker_ContainerNotQueuedBehindSandboxes(t *testing.T) {
	h, p, q := newHost(t), podOf("p", "-/-/-/-"), podOf("q", "-/-/-/-")
	h.run(p)
	clear(h.containers)
	n := agentOn(t, h, t.TempDir())
	for range cap(n.workers.deps.sandboxCreationLimiter.slots) {
		n.workers.deps.sandboxCreationLimiter.slots <- struct{}{}
	}
	n.watch.onPodAddedOrChanged(q)
	short, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond)
	defer cancel()
	if _, err := n.workers.get(q.UID).runSandbox(short, q, 0); !errors.Is(err, context.DeadlineExceeded) {
		t.Fatalf("sandbox without a free slot: got %v, want a timeout", err)
	}

	n.watch.onPodAddedOrChanged(p)
	w := n.workers.get(p.UID)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	p.Spec.Containers[0].Image, p.Spec.EnableServiceLinks = "x", new(bool)
	p.Spec.Containers[0].ImagePullPolicy = v1.PullIfNotPresent
	for n.workers.pods.get(p.UID).Status.Phase != v1.PodRunning || len(h.containers) == 0 {
		if _, _, err := w.advance(ctx); err != nil {
			t.Fatal(err)
		}
		w.wg.Wait()
	}
}

func TestQoSCgroups_UpdatedOnChangeOrInterval(t *testing.T) {
	h, p := newHost(t), podOf("p", "1/-/-/-")
	n := agentOn(t, h, t.TempDir())
	for _, c := range []struct {
		what    string
		do      func()
		updates int
	}{
		{"the start", func() {}, 1},
		{"nothing", func() {}, 1},
		{"a new pod", func() { n.watch.onPodAddedOrChanged(p) }, 2},
		{"its removal", func() { n.workers.remove(p) }, 3},
		{"a long time", func() { n.loop.sharedAt = n.loop.sharedAt.Add(-longestPause) }, 4},
	} {
		c.do()
		n.loop.chores(true, nil)
		if got := h.calls("all "); got != c.updates {
			t.Fatalf("after %s: got %d updates, want %d", c.what, got, c.updates)
		}
	}
}
