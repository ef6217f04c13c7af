package main

import (
	"errors"
	"io"
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/controlplane/upgrade"
)

func TestPrintOutcome_ReportsHostsUnchangedOnlyWithoutRestore(t *testing.T) {
	for reason, want := range map[string]bool{
		"the disk is full": true,
		"the cluster has been restored or recovered since the upgrade began: run `controld upgrade cancel`": false,
	} {
		err := printOutcome(io.Discard, upgrade.Plan{ID: "1", Stage: upgrade.Snapshot, Stopped: []string{reason}})
		var exit codeError
		if !errors.As(err, &exit) || exit.code != exitDegraded || strings.Contains(err.Error(), "unchanged") != want {
			t.Errorf("%s: got %v; want exit code 2, and the word \"unchanged\": %t", reason, err, want)
		}
	}
}
