package probes

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
	"github.com/tripod-cluster/tripod/nodeagent/cri"
)

type failingCommand struct{ runs atomic.Int32 }

func (c *failingCommand) ExecSync(context.Context, string, []string, time.Duration) (_, _ []byte, _ error) {
	c.runs.Add(1)
	return nil, nil, &cri.ExitError{Code: 1}
}

func TestManager_InterruptedProbeDoesNotCount(t *testing.T) {
	command, asked := &failingCommand{}, 0
	// The pod is frozen during the first probe, and until after the second one is due.
	m := &Manager{Exec: command, Interrupted: func(types.UID, time.Time) bool { asked++; return asked == 2 || asked == 3 }}
	probe := &v1.Probe{ProbeHandler: v1.ProbeHandler{Exec: &v1.ExecAction{Command: []string{"false"}}}, PeriodSeconds: 1, FailureThreshold: 1}
	m.Sync(t.Context(), &v1.Pod{}, "", []Instance{{ID: "c", Container: &v1.Container{LivenessProbe: probe}, StartedAt: time.Now()}}, false)
	poll.Until(t, time.Minute, "the liveness probe fails", func() bool { return m.States("")["c"].LivenessFailed })
	if got := command.runs.Load(); got != 2 {
		t.Errorf("got %d runs of the probe, want the interrupted one and one after the freeze", got)
	}
}
