//go:build cluster

package e2e

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
)

// TestJournal_NoFloodDuringOutage stops two of three peers. The daemons on the remaining host must log warnings about
// the lost quorum, but only a limited number.
func TestJournal_NoFloodDuringOutage(t *testing.T) {
	const (
		left   = 1
		outage = 40 * time.Second
		lines  = 60 // the limit for both daemons together
	)
	enter(t, stageBeforeOutage)
	cursor := strings.TrimSpace(in(t, left, "journalctl -n 0 --show-cursor | sed -n 's/^-- cursor: //p'"))
	enterOutageStage(t, stageNoQuorum)
	eventually(t, time.Minute, "the remaining peer reports that it has no leader", func() error {
		s, err := status(left)
		if err == nil && !strings.Contains(s.Waiting, "no leader is known") {
			err = fmt.Errorf("it waits for %q", s.Waiting)
		}
		return err
	})
	// The limit is a rate, so the journal is watched for the whole period. A flood fails the test at once.
	began := time.Now()
	var warnings string
	poll.Until(t, 2*outage, "the outage has lasted "+outage.String(), func() bool {
		over := time.Since(began) >= outage
		warnings = strings.TrimSpace(in(t, left, "journalctl -q -o cat -p warning -u controld -u noded --after-cursor '"+cursor+"'"))
		return over || strings.Count(warnings, "\n") >= lines
	}, poll.Every(time.Second))
	if n := strings.Count(warnings, "\n") + 1; warnings == "" || n > lines {
		t.Errorf("got %d lines at the level of a warning, want 1 to %d:\n%.6000s", n, lines, warnings)
	} else {
		t.Logf("%d lines at the level of a warning", n)
	}
}
