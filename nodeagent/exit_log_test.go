package nodeagent

import (
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/nodeagent/pods"
)

func TestExitLog_LogsEachNewExitOnce(t *testing.T) {
	var out strings.Builder
	exits := exitLog{since: time.Unix(10, 0)}
	for range 2 {
		exits.logNew(slog.New(slog.NewTextHandler(&out, nil)), []pods.Container{
			{ID: "c", State: pods.Running},
			{ID: "b", State: pods.Exited, FinishedAt: time.Unix(11, 0), ExitCode: 3, Reason: "Error"},
			{ID: "a", State: pods.Exited, FinishedAt: time.Unix(9, 0)},
		})
	}
	if got := out.String(); strings.Count(got, "\n") != 1 || !strings.Contains(got, "id=b attempt=0 exitCode=3 reason=Error") {
		t.Errorf("got %q, want one line about b", got)
	}
}
