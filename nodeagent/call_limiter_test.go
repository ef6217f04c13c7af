package nodeagent

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tripod-cluster/tripod/nodeagent/pods"
)

func TestCallLimiter_SlotOfHungCallIsReleased(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		limiter := callLimiter{make(chan struct{}, 1), time.Minute}
		releaseHung, err := limiter.acquire(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		short, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if _, err := limiter.acquire(short); !errors.Is(err, context.DeadlineExceeded) {
			t.Fatalf("second acquire: got %v, want a timeout", err)
		}
		began := time.Now()
		done, err := limiter.acquire(t.Context())
		if err != nil || time.Since(began) > limiter.maxHoldTime {
			t.Fatalf("got a slot after %v with error %v, want one within maxHoldTime", time.Since(began), err)
		}
		releaseHung() // Releasing an expired slot must not release another one.
		if len(limiter.slots) != 1 {
			t.Fatalf("got %d slots in use, want 1", len(limiter.slots))
		}
		done()
		if len(limiter.slots) != 0 {
			t.Fatalf("got %d slots in use, want 0", len(limiter.slots))
		}
	})
}

func TestTeardownLimiter_FullNodeOfHungCallsDelaysOthersBriefly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		limiter, began := newTeardownLimiter(), time.Now()
		for range 110 + 1 {
			if _, err := limiter.acquire(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		if waited := time.Since(began); waited > 30*time.Second {
			t.Errorf("the last call waited for %v, want at most 30s", waited)
		}
	})
}

func TestWorker_OnlyTeardownWaitsForTheTeardownLimiter(t *testing.T) {
	h, p := newHost(t), podOf("p", "-/-/-/-")
	h.run(p)
	n := agentOn(t, h, t.TempDir())
	for range cap(n.workers.deps.teardownLimiter.slots) {
		n.workers.deps.teardownLimiter.slots <- struct{}{}
	}
	n.watch.onPodAddedOrChanged(p)
	w := n.workers.get(p.UID)
	cancelled, cancel := context.WithCancel(t.Context())
	cancel()
	for kind, waits := range map[pods.Kind]bool{pods.StopSandbox: true, pods.RemoveContainers: true, pods.RemoveSandbox: true, pods.StopContainers: false} {
		if err := w.act(cancelled, pods.Input{Pod: p}, pods.Action{Kind: kind}); errors.Is(err, context.Canceled) != waits {
			t.Errorf("%s without a free slot: got %v, want it to wait: %t", kind, err, waits)
		}
	}
	running := pods.Input{Pod: p, Observed: pods.Observed{Containers: []pods.Container{{State: pods.Running}}}}
	if err := w.act(cancelled, running, pods.Action{Kind: pods.RemoveContainers}); err != nil {
		t.Errorf("removing the old containers of a running pod without a free slot: got %v, want no wait", err)
	}
}
