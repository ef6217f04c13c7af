package pods

import (
	"testing"
	"time"

	v1 "k8s.io/api/core/v1"
)

// After a reboot a container may wait a long time for a Secret or a device. That must not increase its crash backoff.
func TestStep_FailedStartDoesNotIncreaseBackoff(t *testing.T) {
	in := Input{Pod: podWith(v1.RestartPolicyAlways, "a"), Now: t0, Prepared: true, ImageReady: map[string]bool{"a": true}, Crashes: map[string]Crash{},
		Observed: Observed{Sandboxes: []Sandbox{{ID: "s", Ready: true}}, Containers: []Container{{ID: "a0", SandboxID: "s", Name: "a", State: Exited, Ended: t0}}}}
	for try := range 10 {
		d := Step(in)
		if d.Kind != StartContainer {
			t.Fatalf("try %d: got %s (waiting: %v), want start container", try, d.Kind, d.Waiting)
		}
		if d.Crash != nil {
			in.Crashes["a"] = *d.Crash
		}
		in.Now = in.Now.Add(2 * time.Second)
	}
	if got := in.Crashes["a"].Delay; got != firstDelay {
		t.Errorf("got a backoff of %s, want the initial delay", got)
	}
}
