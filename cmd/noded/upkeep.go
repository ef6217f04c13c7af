package main

import (
	"cmp"
	"context"
	"errors"

	"github.com/spf13/cobra"

	"github.com/tripod-cluster/tripod/cmd/internal/cli"
	"github.com/tripod-cluster/tripod/cmd/noded/daemon"
	"github.com/tripod-cluster/tripod/features/upgrade/upkeep"
	"github.com/tripod-cluster/tripod/internal/host/journal"
)

func upkeepCommand() *cobra.Command {
	return cli.Service(&cobra.Command{
		Use:   "upkeep",
		Short: "Run this host's pending package tasks",
		Long: `Configure apt for the supply, and run the upgrade task that the cluster has
assigned to this host. noded-upkeep.service runs this command automatically.`,
		Example: "  noded upkeep",
		Args:    cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			return upkeep.Agent{Place: daemon.Upkeep, Log: journal.New(nil), Serves: checkHealthAfterUpgrade}.Run(c.Context())
		},
	})
}

// checkHealthAfterUpgrade is the health check after an upgrade. It requires only that noded can run pods and that the Node is
// Ready.
func checkHealthAfterUpgrade(ctx context.Context) error {
	s, err := daemon.GetStatus(ctx)
	if err != nil {
		return err
	}
	return checkCanRunPods(s)
}

// checkCanRunPods does not rely on the Ready condition alone, which stays True for a grace period after a restart.
func checkCanRunPods(s daemon.Status) error {
	if why := cmp.Or(s.SyncLoop, s.RuntimeProblem, s.Sandbox, s.Network, s.Proxy); why != "" {
		return errors.New(why)
	}
	if s.Ready != "True" {
		return errors.New("the node's Ready condition is " + s.Ready)
	}
	return nil
}
