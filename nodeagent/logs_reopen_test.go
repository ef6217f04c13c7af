package nodeagent

import (
	"context"
	"testing"

	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"
)

func (h *host) ReopenContainerLog(_ context.Context, r *runtimeapi.ReopenContainerLogRequest) (*runtimeapi.ReopenContainerLogResponse, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.note("%s log reopened", r.ContainerId)
	return &runtimeapi.ReopenContainerLogResponse{}, nil
}

func TestRotateLogs_MissingLogIsReopened(t *testing.T) {
	h := newHost(t)
	h.run(podOf("p", "-/-/-/-"))
	if err := agentOn(t, h, t.TempDir()).logs.rotateLogs(t.Context()); err != nil {
		t.Fatal(err)
	}
	if got, want := h.took(), "p-a log reopened"; got != want {
		t.Errorf("got the calls %q, want %q", got, want)
	}
}
