package upkeep

import (
	"context"
	"io"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"

	"github.com/tripod-cluster/tripod/api/upkeepapi"
)

// A restore reverts the cluster's copy of the report, often without changing the desired state.
func TestTaskRelay_RepeatsReportAfterReconnect(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newAgent(t)
		writeFile(t, a.file("report.json"), "{}")
		must(t, os.MkdirAll(filepath.Dir(a.desiredStateFile()), 0o755))
		reports, disconnect := make(chan upkeepapi.Report, 2), make(chan error)
		go TaskRelay{Place: a.Place, Log: a.Log, Tell: func(_ context.Context, r upkeepapi.Report) error { reports <- r; return nil },
			Next: func(ctx context.Context, after string) (upkeepapi.DesiredState, error) {
				if after == "" {
					return upkeepapi.DesiredState{Tag: "unchanged"}, nil
				}
				select {
				case err := <-disconnect:
					return upkeepapi.DesiredState{}, err
				case <-ctx.Done():
					return upkeepapi.DesiredState{}, ctx.Err()
				}
			}}.Run(t.Context())
		<-reports
		must(t, os.Remove(a.desiredStateFile()))
		disconnect <- io.EOF
		disconnect <- io.EOF // This is received once the relay has reconnected.
		synctest.Wait()
		if _, err := os.Stat(a.desiredStateFile()); len(reports) != 1 || err == nil {
			t.Errorf("got %d more reports and a rewritten desired state: %t; want one report only", len(reports), err == nil)
		}
	})
}
