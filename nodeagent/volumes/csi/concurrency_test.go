package csi

import (
	"context"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
)

// If a pod terminates during a driver call, the mount goes no further and nothing is left on the node.
func TestMount_PodTerminatesDuringCall(t *testing.T) {
	for _, method := range []string{"NodeStageVolume", "NodePublishVolume"} {
		t.Run(method, func(t *testing.T) {
			r := newFixture(t)
			v := r.newPodVolume("a", "v")
			if err := r.driver.Fail(method, "slow"); err != nil {
				t.Fatal(err)
			}
			pod, cancel := context.WithCancel(t.Context())
			mountErr := make(chan error, 1)
			go func() { _, err := r.Mount(pod, v); mountErr <- err }()
			poll.Until(r.t, 20*time.Second, "the driver has received the call", func() bool { return r.callCount(method, "v") == 1 })
			cancel()
			if err := <-mountErr; err == nil {
				t.Error("got no error, want Mount to fail for a terminated pod")
			}
			// Release waits only for calls that have already started.
			releaseErr := make(chan error, 1)
			go func() { releaseErr <- r.Release(t.Context(), "a") }()
			if method == "NodeStageVolume" {
				poll.Until(r.t, 20*time.Second, "the volume is no longer desired", func() bool { r.mu.Lock(); defer r.mu.Unlock(); return len(r.desiredByVolumeKey) == 0 })
			}
			if err := r.driver.Answer(method); err != nil {
				t.Fatal(err)
			}
			if err := <-releaseErr; err != nil {
				t.Fatal(err)
			}
			r.expectCleanedUp()
			if p, u := r.callCount("NodePublishVolume", "v"), r.callCount("NodeUnpublishVolume", "v"); method == "NodeStageVolume" && p+u > 0 {
				t.Errorf("got %d publish and %d unpublish calls after the pod terminated, want none", p, u)
			}
		})
	}
}

// A driver may register again at any time, which must not interrupt a call in progress.
func TestMount_DriverReregistersDuringCall(t *testing.T) {
	r := newFixture(t)
	v := r.newPodVolume("a", "v")
	if err := r.driver.Fail("NodeStageVolume", "slow"); err != nil {
		t.Fatal(err)
	}
	mounted := make(chan error, 1)
	go func() { _, err := r.Mount(t.Context(), v); mounted <- err }()
	poll.Until(r.t, 20*time.Second, "the driver has received the call", func() bool { return r.callCount("NodeStageVolume", "v") == 1 })
	if err := r.registerDriver(); err != nil {
		t.Fatal(err)
	}
	if err := r.driver.Answer("NodeStageVolume"); err != nil {
		t.Fatal(err)
	}
	if err := <-mounted; err != nil {
		t.Error(err)
	}
	r.mustReleasePodVolumes("a")
	r.expectCleanedUp()
}
