package nodeagent

import (
	"testing"

	v1 "k8s.io/api/core/v1"
	"k8s.io/client-go/kubernetes/fake"

	"github.com/tripod-cluster/tripod/nodeagent/status"
)

func TestReadyPodsConfirmed_WaitsForTheStatusOfPodsLostInAReboot(t *testing.T) {
	p := podOf("p", "-/-/-/-")
	p.Status.Conditions = []v1.PodCondition{{Type: v1.PodReady, Status: v1.ConditionTrue}}
	n := agentOn(t, newHost(t), t.TempDir())
	n.status = status.NewManager(fake.NewClientset(p), n.cfg.Logger, nil)
	n.rewire()
	expect := func(when string, want bool) {
		t.Helper()
		if got := n.ReadyPodsConfirmed(); got != want {
			t.Errorf("%s: got %t, want %t", when, got, want)
		}
	}
	n.watch.sources.initialPodListReceived.Store(false)
	expect("before the list of pods", false)
	n.watch.sources.initialPodListReceived.Store(true)
	n.watch.onPodAddedOrChanged(p)
	expect("before the pod was inspected", false)
	n.goOn(p)
	expect("before its status was written", false)
	if err := n.status.Flush(t.Context(), p.UID); err != nil {
		t.Fatal(err)
	}
	expect("after its status was written", true)
}
