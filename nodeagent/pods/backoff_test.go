package pods

import (
	"testing"
	"time"

	v1 "k8s.io/api/core/v1"
)

// After a reboot a container may wait long for a Secret or a device. It has not crashed meanwhile.
func TestAStartThatFailsIsNoCrash(t *testing.T) {
	in := Input{Pod: podWith(v1.RestartPolicyAlways, "a"), Now: t0, Prepared: true, ImageReady: map[string]bool{"a": true}, Crashes: map[string]Crash{},
		Observed: Observed{Sandboxes: []Sandbox{{ID: "s", Ready: true}}, Containers: []Container{{ID: "a0", SandboxID: "s", Name: "a", State: Exited, Ended: t0}}}}
	for try := range 10 {
		d := Step(in)
		if d.Kind != StartContainer {
			t.Fatalf("try %d: %s, %v", try, d.Kind, d.Waiting)
		}
		if d.Crash != nil {
			in.Crashes["a"] = *d.Crash
		}
		in.Now = in.Now.Add(2 * time.Second)
	}
	if got := in.Crashes["a"].Delay; got != firstDelay {
		t.Errorf("its next crash waits %s", got)
	}
}
