package scheduling

import (
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
	"github.com/tripod-cluster/tripod/scheduling/schedtest"
	"github.com/tripod-cluster/tripod/scheduling/simulation"
)

func TestSimulate_PredictsTheSchedulerWithoutAffectingIt(t *testing.T) {
	r := start(t, schedtest.Node("a", "4", "8Gi"), schedtest.Node("b", "4", "8Gi"), schedtest.Pod("running", "2", "", schedtest.On("a")))
	var sim *simulation.Simulation
	poll.Until(t, time.Minute, "the caches are synced", func() bool {
		r.cfg.Informers.Start(t.Context().Done())
		var err error
		sim, err = r.Simulate()
		return err == nil
	})
	pod := schedtest.Pod("simulated", "3", "")
	if onA, onB := sim.PlaceOn(pod, "a"), sim.PlaceOn(pod, "b"); onA.Node != "" || onB.Node != "b" {
		t.Fatalf("got %+v and %+v, want room only on node b", onA, onB)
	}
	if _, err := r.client.CoreV1().Pods("default").Create(t.Context(), schedtest.Pod("real", "3", ""), metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}
	poll.Until(t, time.Minute, "the real pod takes the same room", func() bool { return r.pod(t, "real").Spec.NodeName == "b" })
}
