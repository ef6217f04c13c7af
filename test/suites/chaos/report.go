package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/tripod-cluster/tripod/test/fleet"
	"github.com/tripod-cluster/tripod/test/suites/chaos/internal/check"
	"github.com/tripod-cluster/tripod/test/suites/chaos/internal/driver"
	"github.com/tripod-cluster/tripod/test/suites/chaos/internal/history"
	"github.com/tripod-cluster/tripod/test/suites/chaos/internal/schedule"
)

// maxReportLines limits the violations and the steps that a failure prints.
const maxReportLines = 12

// violations is the error of a failed check.
type violations []check.Violation

func (v violations) Error() string {
	text := fmt.Sprintf("violations: %d", len(v))
	for _, violation := range v[:min(len(v), maxReportLines)] {
		text += fmt.Sprintf("\n  %s %s: %s", violation.At.Format(time.TimeOnly), violation.Invariant, violation.Detail)
	}
	return text
}

// runAndReport runs a schedule, and leaves the schedule, the history and, after a failure, the journals in .tripod/chaos.
func runAndReport(ctx context.Context, d *driver.Driver, s schedule.Schedule) (err error) {
	dir := filepath.Join(fleet.Top(), ".tripod", "chaos", fmt.Sprintf("seed-%d-%s", s.Seed, time.Now().Format("20060102-150405")))
	schedulePath := filepath.Join(dir, "schedule.txt")
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	if err := os.WriteFile(schedulePath, []byte(s.Format()), 0o644); err != nil {
		return err
	}
	driver.Logf("seed %d, %d steps, results in %s", s.Seed, len(s.Steps), dir)

	run := &chaosRun{schedule: s, driver: d, recorder: history.NewRecorder()}
	run.recorder.WithHistory(func(h *history.History) { h.VolumesOnCeph = s.Topology.Ceph })
	failure := run.execute(ctx)
	var summary string
	run.recorder.WithHistory(func(h *history.History) {
		err = saveHistory(filepath.Join(dir, "history.json"), h)
		if summary = formatObservationCounts(h); failure != nil {
			summary = formatTimeline(h.Steps, failureTime(failure))
		}
	})
	if failure == nil {
		driver.Logf("seed %d passed, with %s", s.Seed, summary)
		return err
	}
	driver.Logf("seed %d failed while %v\n%sreplay it with: make suite NAME=chaos SCHEDULE=%s", s.Seed, failure, summary, schedulePath)
	return errors.Join(fmt.Errorf("seed %d failed; the journals are in %s", s.Seed, dir), err, collectDiagnostics(d, dir))
}

func saveHistory(path string, h *history.History) error {
	data, err := json.Marshal(h)
	if err != nil {
		return err
	}
	return os.WriteFile(path, data, 0o644)
}

// collectDiagnostics saves the journals and, if the API answers, its objects. It also runs after an interrupt.
func collectDiagnostics(d *driver.Driver, dir string) error {
	ctx, cancel := context.WithTimeout(context.Background(), 3*time.Minute)
	defer cancel()
	if err := d.Collect(ctx, dir); err != nil {
		return err
	}
	objects, err := d.Kubectl(ctx, "get", "nodes,all,persistentvolumeclaims,persistentvolumes,events", "--all-namespaces", "--output=wide")
	if err != nil {
		objects = err.Error()
	}
	return os.WriteFile(filepath.Join(dir, "objects.txt"), []byte(objects), 0o644)
}

func formatObservationCounts(h *history.History) string {
	var parts []string
	for _, count := range check.CountObservations(h) {
		parts = append(parts, fmt.Sprintf("%d %s", count.Number, count.Name))
	}
	// A schedule need not cause any of these.
	parts = append(parts, fmt.Sprintf("%d fencings, %d undeleted volumes, %d volumes read from backups", len(h.Fencings), len(h.Undeletions), len(h.VolumeRestores)))
	return strings.Join(parts, ", ")
}

// failureTime returns the time of the first violation, or now if the failure has none.
func failureTime(failure error) time.Time {
	var found violations
	if errors.As(failure, &found) && !found[0].At.IsZero() {
		return found[0].At
	}
	return time.Now()
}

// formatTimeline lists the last steps that began before a failure.
func formatTimeline(steps []history.Step, failure time.Time) string {
	var lines []string
	for _, step := range steps {
		if step.Began.After(failure.Add(time.Second)) { // The workloads log whole seconds.
			break
		}
		end := "active  "
		if !step.Ended.IsZero() {
			end = step.Ended.Format(time.TimeOnly)
		}
		line := fmt.Sprintf("  %s to %s %s", step.Began.Format(time.TimeOnly), end, step.Description)
		if step.Failed {
			line += " (failed)"
		}
		lines = append(lines, line+"\n")
	}
	return "the steps before the failure:\n" + strings.Join(lines[max(0, len(lines)-maxReportLines):], "")
}
