package deployment

import (
	"strings"
	"testing"

	appsv1 "k8s.io/api/apps/v1"
)

func TestWaits_RecreateStrategyMentionsOldPods(t *testing.T) {
	d := &appsv1.Deployment{Spec: appsv1.DeploymentSpec{Replicas: new(int32(1)), Strategy: appsv1.DeploymentStrategy{Type: appsv1.RecreateDeploymentStrategyType}}}
	if got := (rollout{d: d, oldPods: true}).waits(); len(got) != 1 || !strings.Contains(got[0].For, "old replica sets to terminate") {
		t.Errorf("got %v, want a wait for the old pods", got)
	}
}
