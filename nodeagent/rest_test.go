package nodeagent

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	v1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/internal/poll"
)

func TestAPodThatIsToldTwiceWakesItsWorkerOnce(t *testing.T) {
	n, p := agentOn(t, newHost(t), t.TempDir()), podOf("p", "-/-/-/-")
	for _, c := range []struct {
		version string
		wakes   bool
	}{{"1", true}, {"1", false}, {"2", true}, {"1", false}} {
		p = p.DeepCopy()
		p.ResourceVersion = c.version
		n.podTold(p)
		wake := n.workers[p.UID].wake
		if woken := len(wake) > 0; woken != c.wakes {
			t.Fatalf("version %s: woken %v", c.version, woken)
		} else if woken {
			<-wake
		}
	}
}

func TestVolumesAreRefreshedWithoutALookAtTheRuntime(t *testing.T) {
	h, p := newHost(t), podOf("p", "-/-/-/-")
	h.run(p)
	p.Spec.Volumes = []v1.Volume{{Name: "v", VolumeSource: v1.VolumeSource{DownwardAPI: &v1.DownwardAPIVolumeSource{
		Items: []v1.DownwardAPIVolumeFile{{Path: "name", FieldRef: &v1.ObjectFieldSelector{APIVersion: "v1", FieldPath: "metadata.name"}}}}}}}
	p.Spec.Containers[0].VolumeMounts = []v1.VolumeMount{{Name: "v", MountPath: "/v"}}
	n := agentOn(t, h, t.TempDir())
	n.tell(p)
	w, file := n.workers[p.UID], filepath.Join(n.volumes.PodDir(p.UID), "volumes", "v", "name")
	if err := os.WriteFile(file, []byte("old"), 0o644); err != nil {
		t.Fatal(err)
	}
	<-w.wake
	w.refreshed = time.Now().Add(-refreshEvery)

	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	looks := make(chan bool, 1)
	go func() { looks <- w.rest(ctx, nil) }()
	poll.Until(t, time.Minute, "the next refresh is planned", func() bool {
		at, ok := w.nextRefresh()
		return ok && time.Until(at) > 0
	})
	cancel()
	looked := <-looks
	w.wg.Wait()
	if b, err := os.ReadFile(file); string(b) != "p" || looked || len(w.wake) > 0 {
		t.Errorf("the file has %q (%v); the worker looks: %v, or will: %v", b, err, looked, len(w.wake) > 0)
	}
}

func TestAContainerDoesNotWaitBehindOtherPodsSandboxes(t *testing.T) {
	h, p, q := newHost(t), podOf("p", "-/-/-/-"), podOf("q", "-/-/-/-")
	h.run(p)
	clear(h.containers)
	n := agentOn(t, h, t.TempDir())
	for range cap(n.boxTurns) {
		n.boxTurns <- struct{}{}
	}
	n.podTold(q)
	short, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond)
	defer cancel()
	if _, err := n.workers[q.UID].runSandbox(short, q, 0); !errors.Is(err, context.DeadlineExceeded) {
		t.Fatalf("a sandbox without a turn: %v", err)
	}

	n.podTold(p)
	w := n.workers[p.UID]
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	p.Spec.Containers[0].Image, p.Spec.EnableServiceLinks = "x", new(bool)
	p.Spec.Containers[0].ImagePullPolicy = v1.PullIfNotPresent
	for n.pods.get(p.UID).Status.Phase != v1.PodRunning || len(h.containers) == 0 {
		if _, _, err := w.advance(ctx); err != nil {
			t.Fatal(err)
		}
		w.wg.Wait()
	}
}

func TestTheHostIsSharedOutWhenAPodStirsAndSeldomElse(t *testing.T) {
	h, p := newHost(t), podOf("p", "1/-/-/-")
	n := agentOn(t, h, t.TempDir())
	for _, c := range []struct {
		what   string
		do     func()
		shared int
	}{
		{"the start", func() {}, 1},
		{"nothing", func() {}, 1},
		{"a new pod", func() { n.podTold(p) }, 2},
		{"its end", func() { n.podRemoved(p) }, 3},
		{"a long time", func() { n.sharedAt = n.sharedAt.Add(-longestPause) }, 4},
	} {
		c.do()
		n.chores(true, nil)
		if got := h.calls("all "); got != c.shared {
			t.Fatalf("after %s: %d times, want %d", c.what, got, c.shared)
		}
	}
}
