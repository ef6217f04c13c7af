package main

import (
	"github.com/spf13/cobra"

	"github.com/tripod-cluster/tripod/cmd/internal/cli"
	"github.com/tripod-cluster/tripod/cmd/noded/daemon"
	"github.com/tripod-cluster/tripod/nodeagent/config"
)

func runCommand(load func() (config.Config, error)) *cobra.Command {
	return cli.Service(&cobra.Command{
		Use:     "run",
		Short:   "Run the node daemon",
		Long:    "Run the node daemon in the foreground. noded.service runs this command.",
		Example: "  noded run",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			cfg, err := load()
			if err != nil {
				return err
			}
			return daemon.Run(cmd.Context(), cfg, load)
		},
	})
}
