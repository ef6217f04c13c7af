package main

import (
	"context"
	"fmt"
	"io"
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/cmd/internal/cli"
	"github.com/tripod-cluster/tripod/features/upgrade"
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

func TestWatchUpgrade_InterruptSaysWhatContinues(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	for want, plan := range map[string]upgrade.Plan{
		"the preflight check continues": {ID: "1", Stage: upgrade.Preflight, Request: upgrade.Request{Check: true, System: true}},
		"the upgrade continues":         {ID: "1", Stage: upgrade.Preflight},
		"the rollback continues":        {ID: "1-back", Stage: upgrade.Install, Back: true},
	} {
		_, err := watchUpgrade(ctx, io.Discard, upgrade.Progress{Plan: plan})
		if got := fmt.Sprint(err); !strings.Contains(got, want) || strings.Contains(got, "upgrade pause") == plan.Check {
			t.Errorf("got %q, want %q, and the advice to pause only if hosts are changed", got, want)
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

func TestDescribeUpgradeTarget_NamesTheVersionsOfARollback(t *testing.T) {
	p := upgrade.Plan{Back: true, Hosts: []upgrade.Host{
		{Before: map[string]string{"noded": "0.2.1"}}, {Before: map[string]string{"controld": "0.2.0"}}, {Before: map[string]string{"noded": "0.2.0"}},
	}}
	if got, want := describeUpgradeTarget(p), "the earlier packages (0.2.1, 0.2.0)"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
