package nodeagent

import (
	"errors"
	"strings"
	"testing"

	v1 "k8s.io/api/core/v1"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"
)

// fakeNetworkDuringCNISwitch has one outdated sandbox, and admits no new one.
type fakeNetworkDuringCNISwitch struct{ outdatedSandboxID string }

func (fakeNetworkDuringCNISwitch) Ready() error                     { return nil }
func (fakeNetworkDuringCNISwitch) Withhold([]string) error          { return nil }
func (fakeNetworkDuringCNISwitch) AdmitSandbox() error              { return errors.New("the node is switching") }
func (n fakeNetworkDuringCNISwitch) SandboxOutdated(id string) bool { return id == n.outdatedSandboxID }

func TestWorker_RecreatesASandboxOfThePreviousCNI(t *testing.T) {
	h, old, current := newHost(t), podOf("old", "-/-/-/-"), podOf("current", "-/-/-/-")
	n := agentOn(t, h, t.TempDir())
	n.network.cni = fakeNetworkDuringCNISwitch{outdatedSandboxID: "sb-old"}
	for _, p := range []*v1.Pod{old, current} {
		p.Spec.RestartPolicy = v1.RestartPolicyAlways
		h.run(p)
		n.tell(p)
		n.goOn(p)
	}
	if got := h.calls("old-a stopped"); got != 1 || h.boxes[0].State != runtimeapi.PodSandboxState_SANDBOX_NOTREADY {
		t.Errorf("got %d stops of the container and sandbox state %s, want both stopped", got, h.boxes[0].State)
	}
	if got := h.calls("current-a stopped"); got != 0 {
		t.Errorf("got %d stops of a pod on the current network, want none", got)
	}
	var events string
	for len(n.events.Events) > 0 {
		events += <-n.events.Events + "\n"
	}
	if !strings.Contains(events, "the node is switching") {
		t.Errorf("got events %q, want the reason why the new sandbox waits", events)
	}
}
