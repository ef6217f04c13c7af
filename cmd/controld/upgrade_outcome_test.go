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

func TestUpgrade_AfterRollbackAsksOnlyOnATerminal(t *testing.T) {
	for name, tc := range map[string]struct {
		rolledBack          bool
		flags, answer       string
		wantStart, wantNote bool
	}{
		"declined":         {rolledBack: true, answer: "\n", wantNote: true},
		"confirmed":        {rolledBack: true, answer: "y\n", wantStart: true, wantNote: true},
		"script":           {rolledBack: true, wantStart: true, wantNote: true},
		"explicit version": {rolledBack: true, answer: "y\n", flags: "--to 2", wantStart: true},
		"no rollback":      {answer: "y\n", wantStart: true},
	} {
		daemon := &fakeDaemon{plan: upgrade.Plan{ID: "1", Request: upgrade.Request{To: "2"}, Stage: upgrade.Done, Back: tc.rolledBack}}
		got := daemon.run(t, "upgrade "+tc.flags, tc.answer)
		if (got.Err == nil) != tc.wantStart || daemon.changed.Load() != tc.wantStart || strings.Contains(got.Stderr, "rollback of 2") != tc.wantNote {
			t.Errorf("%s: got %+v, want %+v", name, got, tc)
		}
	}
}

func TestUpgradePause_FailsOnlyAfterAFailure(t *testing.T) {
	for reason, wantError := range map[string]bool{"an operator has paused it": false, "the disk is full": true} {
		daemon := &fakeDaemon{plan: upgrade.Plan{ID: "1", Stage: upgrade.Install, Stopped: []string{reason}}}
		if got := daemon.run(t, "upgrade pause", ""); (got.Err != nil) != wantError || wantError && exitCode(got.Err) != cli.ExitDegraded {
			t.Errorf("%s: got %+v, want exit code 2: %t", reason, got, wantError)
		}
	}
}
