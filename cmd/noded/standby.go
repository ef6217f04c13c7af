package main

import (
	"github.com/spf13/cobra"

	"github.com/tripod-cluster/tripod/cmd/internal/cli"
	"github.com/tripod-cluster/tripod/cmd/noded/daemon"
)

func standbyCommand() *cobra.Command {
	var stop bool
	c := cli.Service(&cobra.Command{
		Use:   "standby",
		Short: "Keep cluster DNS and network policies working without noded",
		Long: "Answer cluster DNS queries while noded is stopped, and keep a firewall reload\n" +
			"from flushing noded's nftables tables. noded-standby.service runs this command.",
		Example: "  noded standby",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if stop {
				return daemon.StopStandby(cmd.Context())
			}
			return daemon.RunStandby(cmd.Context())
		},
	})
	c.Flags().BoolVar(&stop, "stop", false, "prepare the standby's end by releasing the tables, unless noded is running")
	return c
}
