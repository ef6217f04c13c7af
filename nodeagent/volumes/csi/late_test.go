package csi

import (
	"context"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/internal/poll"
)

// A pod that ended while its driver was at work gets nothing any more, and nothing of it is left on the node.
func TestPodEndsWhileItsVolumeIsMounted(t *testing.T) {
	for _, method := range []string{"NodeStageVolume", "NodePublishVolume"} {
		t.Run(method, func(t *testing.T) {
			r := newRig(t)
			v := r.volume("a", "v")
			if err := r.driver.Fail(method, "slow"); err != nil {
				t.Fatal(err)
			}
			pod, end := context.WithCancel(t.Context())
			left := make(chan error, 1)
			go func() { _, err := r.Mount(pod, v); left <- err }()
			poll.Until(r.t, 20*time.Second, "the driver is at work", func() bool { return r.calls(method, "v") == 1 })
			end()
			if err := <-left; err == nil {
				t.Error("mounted for a pod that ended")
			}
			// The pod's end waits for what it has, and for nothing else.
			ended := make(chan error, 1)
			go func() { ended <- r.Release(t.Context(), "a") }()
			if method == "NodeStageVolume" {
				poll.Until(r.t, 20*time.Second, "the pod's end is seen", func() bool { r.mu.Lock(); defer r.mu.Unlock(); return len(r.wanted) == 0 })
			}
			if err := r.driver.Answer(method); err != nil {
				t.Fatal(err)
			}
			if err := <-ended; err != nil {
				t.Fatal(err)
			}
			r.nothingLeft()
			if p, u := r.calls("NodePublishVolume", "v"), r.calls("NodeUnpublishVolume", "v"); method == "NodeStageVolume" && p+u > 0 {
				t.Errorf("published %d times, and taken back %d times, after the pod's end", p, u)
			}
		})
	}
}

// The pod of a driver may register again at any time: what the driver is at work on goes on.
func TestDriverRegistersAgainInTheMiddle(t *testing.T) {
	r := newRig(t)
	v := r.volume("a", "v")
	if err := r.driver.Fail("NodeStageVolume", "slow"); err != nil {
		t.Fatal(err)
	}
	mounted := make(chan error, 1)
	go func() { _, err := r.Mount(t.Context(), v); mounted <- err }()
	poll.Until(r.t, 20*time.Second, "the driver is at work", func() bool { return r.calls("NodeStageVolume", "v") == 1 })
	if err := r.register(); err != nil {
		t.Fatal(err)
	}
	if err := r.driver.Answer("NodeStageVolume"); err != nil {
		t.Fatal(err)
	}
	if err := <-mounted; err != nil {
		t.Error(err)
	}
	r.release("a")
	r.nothingLeft()
}
