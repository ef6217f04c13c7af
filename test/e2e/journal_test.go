package e2e

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/internal/poll"
)

// TestAnOutageIsNoFloodInTheJournal: two of three peers are stopped, and the one that is left, and the nodes, can do nothing.
// They say so at the level of a warning, and do not go on saying it.
func TestAnOutageIsNoFloodInTheJournal(t *testing.T) {
	const (
		left   = 1
		outage = 40 * time.Second
		lines  = 60 // of both daemons; it were hundreds, and thousands when the leader was lost under load
	)
	enter(t, stageBeforeOutage)
	cursor := strings.TrimSpace(in(t, left, "journalctl -n 0 --show-cursor | sed -n 's/^-- cursor: //p'"))
	enterOutage(t, stageNoQuorum)
	eventually(t, time.Minute, "the peer that is left misses the leader", func() error {
		s, err := status(left)
		if err == nil && !strings.Contains(s.Waiting, "no leader is known") {
			err = fmt.Errorf("it waits for %q", s.Waiting)
		}
		return err
	})
	// The limit is a rate, so the journal is watched for the whole period. A flood fails the test at once.
	began := time.Now()
	var said string
	poll.Until(t, 2*outage, "the outage has lasted "+outage.String(), func() bool {
		over := time.Since(began) >= outage
		said = strings.TrimSpace(in(t, left, "journalctl -q -o cat -p warning -u controld -u noded --after-cursor '"+cursor+"'"))
		return over || strings.Count(said, "\n") >= lines
	}, poll.Every(time.Second))
	if n := strings.Count(said, "\n") + 1; said == "" || n > lines {
		t.Errorf("got %d lines at the level of a warning, want 1 to %d:\n%.6000s", n, lines, said)
	} else {
		t.Logf("%d lines at the level of a warning", n)
	}
}
