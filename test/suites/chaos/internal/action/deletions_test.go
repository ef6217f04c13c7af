package action

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tripod-cluster/tripod/test/suites/chaos/internal/driver"
	"github.com/tripod-cluster/tripod/test/suites/chaos/internal/schedule"
)

func TestRestoreNamespace_WarningsNeedAnotherStep(t *testing.T) {
	for _, c := range []struct {
		name              string
		exitCodes         []int
		disturbed, warned bool
		want              string
	}{
		{name: "success", exitCodes: []int{0}},
		{name: "a warning in a healthy cluster", exitCodes: []int{2}, warned: true, want: "no other step explains"},
		{name: "a warning during an accident", exitCodes: []int{2, 1, 0}, disturbed: true, warned: true},
		{name: "a failure during an accident", exitCodes: []int{1, 0}, disturbed: true},
	} {
		synctest.Test(t, func(t *testing.T) {
			calls := 0
			r := fakeRunner(func(int, string) (string, error) {
				calls++
				return fmt.Sprintln(c.exitCodes[calls-1]), nil
			})
			warned, err := r.restoreNamespace(driver.WithDisturbanceCheck(t.Context(), func(time.Time) bool { return c.disturbed }), 1)
			expectError(t, c.name, err, c.want)
			if warned != c.warned || calls != len(c.exitCodes) {
				t.Errorf("%s: got warned=%t after %d commands, want %t after %d", c.name, warned, calls, c.warned, len(c.exitCodes))
			}
		})
	}
}

func TestDuringBackup_ActsOnlyWhileItsOwnBackupRuns(t *testing.T) {
	for _, c := range []struct {
		name         string
		hidden       int32 // the number of backups that the status does not show
		wantID, want string
	}{
		{name: "the first backup is seen", wantID: "1"},
		{name: "the first backup is missed", hidden: 1, wantID: "2"},
		{name: "no backup is seen", hidden: 9, want: "never showed one"},
	} {
		synctest.Test(t, func(t *testing.T) {
			var count, running atomic.Int32
			r := fakeRunner(func(_ int, script string) (string, error) {
				switch {
				case strings.Contains(script, "backup create"):
					time.Sleep(time.Second)
					running.Store(count.Add(1))
					time.Sleep(10 * time.Second)
					return fmt.Sprintf(`{"id": "%d", "state": "complete"}`, running.Swap(0)), nil
				case strings.Contains(script, "backup verify"):
					return "0\n", nil
				case running.Load() <= c.hidden:
					return `{"backup": {"id": "interrupted", "phase": "running", "started": "1999-01-01T00:00:00Z"}}`, nil
				}
				return fmt.Sprintf(`{"backup": {"id": "%d", "phase": "running", "started": %q}}`, running.Load(), time.Now().Format(time.RFC3339Nano)), nil
			})
			var during string
			id, err := r.duringBackup(t.Context(), schedule.Step{Host: 1}, func(context.Context) error {
				during += fmt.Sprint(running.Load())
				return nil
			})
			expectError(t, c.name, err, c.want)
			if id != c.wantID || during != c.wantID {
				t.Errorf("%s: got backup %q and a call during %q, want %q for both", c.name, id, during, c.wantID)
			}
		})
	}
}
