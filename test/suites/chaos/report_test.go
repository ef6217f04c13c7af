package main

import (
	"fmt"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/test/suites/chaos/internal/history"
)

func TestTimeline_EndsAtTheFirstViolation(t *testing.T) {
	at := func(second int) time.Time { return time.Date(2026, 1, 1, 12, 0, second, 0, time.UTC) }
	steps := []history.Step{
		{Interval: history.Interval{Began: at(0), Ended: at(5)}, Description: "restore"},
		{Interval: history.Interval{Began: at(3)}, Description: "power-cut on host 4"},
		{Interval: history.Interval{Began: at(30)}, Description: "blackout"},
	}
	failure := fmt.Errorf("running the schedule: %w", violations{{At: at(10)}, {At: at(40)}})
	got := formatTimeline(steps, failureTime(failure))
	want := "the steps before the failure:\n  12:00:00 to 12:00:05 restore\n  12:00:03 to active   power-cut on host 4\n"
	if got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
}
