package main

import (
	"io"
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/cmd/internal/cli"
	"github.com/tripod-cluster/tripod/controlplane/upgrade"
)

func TestPrintOutcome_ReportsHostsUnchangedOnlyWithoutRestore(t *testing.T) {
	for reason, want := range map[string]bool{
		"the disk is full": true,
		"the cluster has been restored or recovered since the upgrade began: run `controld upgrade cancel`": false,
	} {
		err := printOutcome(io.Discard, upgrade.Plan{ID: "1", Stage: upgrade.Snapshot, Stopped: []string{reason}})
		if exitCode(err) != cli.ExitDegraded || strings.Contains(err.Error(), "unchanged") != want {
			t.Errorf("%s: got %v; want exit code 2, and the word \"unchanged\": %t", reason, err, want)
		}
	}
}

func TestConfirmUpgradeAfterRollback_AsksOnlyOnATerminal(t *testing.T) {
	for name, tc := range map[string]struct {
		rolledBack, terminal bool
		flags, answer        string
		wantStart, wantNote  bool
	}{
		"declined":         {rolledBack: true, terminal: true, answer: "\n", wantNote: true},
		"confirmed":        {rolledBack: true, terminal: true, answer: "y\n", wantStart: true, wantNote: true},
		"script":           {rolledBack: true, wantStart: true, wantNote: true},
		"explicit version": {rolledBack: true, terminal: true, flags: "--to 2", wantStart: true},
		"no rollback":      {terminal: true, wantStart: true},
	} {
		var stderr strings.Builder
		c := upgradeCommand()
		c.SetContext(t.Context())
		c.SetIn(strings.NewReader(tc.answer))
		c.SetErr(&stderr)
		if err := c.ParseFlags(strings.Fields(tc.flags)); err != nil {
			t.Fatal(err)
		}
		last := upgrade.Plan{ID: "1", Request: upgrade.Request{To: "2"}, Stage: upgrade.Done, Back: tc.rolledBack}
		err := confirmUpgradeAfterRollback(c, last, tc.terminal)
		if (err == nil) != tc.wantStart || strings.Contains(stderr.String(), "rollback of 2") != tc.wantNote {
			t.Errorf("%s: got %v and output %q, want %+v", name, err, stderr.String(), tc)
		}
	}
}
