//go:build cluster

package security

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/test/harness/testbed"
)

// testConcurrentRollouts starts two operations that restart all three peers, on different peers at the same moment.
func testConcurrentRollouts(t *testing.T, peers []testbed.Host) {
	commands := []string{"controld harden --tls-min-version 1.3", "controld networks expand 10.244.0.0/15"}
	for _, h := range peers {
		h.Await(t, `controld status -o json | grep -c '"voter": *true' || true`, "3")
		h.Await(t, commands[0]+" --dry-run")
	}
	since, errs := time.Now(), make([]error, len(commands))
	var running sync.WaitGroup
	for i, command := range commands {
		running.Go(func() {
			if out, err := peers[i+1].Try(command + " 2>&1"); err != nil {
				errs[i] = fmt.Errorf("%s: %w", out, err)
			}
		})
	}
	running.Wait()
	winner := slices.Index(errs, nil)
	if winner < 0 || !strings.Contains(fmt.Sprint(errs[1-winner]), "is under way") {
		t.Fatalf("got %v, want one command to succeed, and the other to be refused because of it", errs)
	}
	peers[0].Run(t, commands[1-winner])

	restarts, restarting := 0, ""
	for _, line := range mergedJournals(t, peers, since) {
		switch host := strings.Fields(line)[1]; {
		case strings.Contains(line, "restarting this peer"):
			if restarting != "" {
				t.Errorf("%s restarted before %s was back", host, restarting)
			}
			restarts, restarting = restarts+1, host
		case host == restarting:
			restarting = ""
		}
	}
	if want := len(commands) * len(peers); restarts != want {
		t.Errorf("got %d restarts, want %d", restarts, want)
	}
}

// mergedJournals returns the lines in which the peers begin a restart or have started, oldest first.
func mergedJournals(t *testing.T, peers []testbed.Host, since time.Time) (lines []string) {
	for _, h := range peers {
		out := h.Run(t, fmt.Sprintf(`journalctl -u controld --since @%d -o short-unix | grep -e 'restarting this peer' -e 'msg="peer started"'`, since.Unix()))
		lines = slices.AppendSeq(lines, strings.Lines(out))
	}
	slices.Sort(lines)
	return lines
}
