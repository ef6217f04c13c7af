package upgrade

import (
	"errors"
	"testing"

	v1 "k8s.io/api/core/v1"
	"k8s.io/client-go/kubernetes"
)

type startingCluster struct{ Cluster }

func (startingCluster) Kube() (kubernetes.Interface, []*v1.Node, []*v1.Pod, error) {
	return nil, nil, nil, errors.New("this peer is not ready yet")
}

func TestRunStage_StartingPeerFailsOnlyARunningPlan(t *testing.T) {
	k := &Coordinator{Cluster: startingCluster{}}
	for stage, want := range map[Stage]bool{Done: true, Drain: false} {
		err := k.runStage(t.Context(), Plan{ID: "plan", Stage: stage}, &Observation{}, &stageState{})
		if err == nil || errors.Is(err, errCleanupDeferred) != want {
			t.Errorf("%s: got %v, want a deferred cleanup: %t", stage, err, want)
		}
	}
}
