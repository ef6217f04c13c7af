package probes

import (
	"context"
	"testing"
	"time"

	v1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/nodeagent/cri"
)

type verboseCommand struct{}

func (verboseCommand) ExecSync(context.Context, string, []string, time.Duration) ([]byte, []byte, error) {
	return make([]byte, 1<<20), make([]byte, 1<<20), &cri.ExitError{}
}

// The output becomes the message of an event, which the cluster stores.
func TestOnce_ExecOutputIsLimited(t *testing.T) {
	result, out := Once(t.Context(), verboseCommand{}, &v1.Probe{ProbeHandler: v1.ProbeHandler{Exec: &v1.ExecAction{}}}, Target{})
	if result != Failure || len(out) != maxBody {
		t.Errorf("got the result %v with %d bytes, want a failure with %d", result, len(out), maxBody)
	}
}
