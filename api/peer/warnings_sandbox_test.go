package peer

import (
	"testing"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/internal/kube/kubenode"
)

func TestNodeWarnings_ReadyNodeCannotStartPods(t *testing.T) {
	got := NodeStatus{Name: "a", Ready: "True", Reason: kubenode.ReasonSandboxUnavailable}.warnings()
	if len(got) != 1 || got[0].Code != health.PodSandboxUnavailable {
		t.Errorf("got %+v, want only %s", got, health.PodSandboxUnavailable)
	}
}
