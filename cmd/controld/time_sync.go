package main

import (
	"github.com/spf13/cobra"

	"github.com/tripod-cluster/tripod/cmd/internal/cli"
	"github.com/tripod-cluster/tripod/features/timesync"
	"github.com/tripod-cluster/tripod/internal/host/journal"
)

func timeSyncCommand() *cobra.Command {
	return cli.Service(&cobra.Command{
		Use:   "time-sync",
		Short: "Apply this peer's pending time settings to chrony",
		Long: `Configure chrony to serve the time to the cluster, and to follow the other peers
if this host has no time source. controld-time.service runs this command
automatically.`,
		Example: "  controld time-sync",
		Args:    cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			return timesync.Local().ServeRequest(c.Context(), journal.New(nil))
		},
	})
}
