package main

import (
	"errors"

	"github.com/spf13/cobra"

	"github.com/tripod-cluster/tripod/cmd/internal/cli"
)

// restoreHintCommand answers a command that an operator is likely to guess in an emergency.
func restoreHintCommand() *cobra.Command {
	const hint = "run `controld backup restore` for a backup set with its volumes, `controld snapshot restore` for a snapshot, " +
		"or `controld volume undelete` for a deleted PVC"
	return cli.Service(&cobra.Command{
		Use:                "restore",
		Short:              "Name the commands that restore data",
		Long:               "To restore data, " + hint + ".",
		Example:            "  controld restore",
		Args:               cobra.ArbitraryArgs,
		DisableFlagParsing: true,
		RunE: func(*cobra.Command, []string) error {
			return errors.New("there is no command `controld restore`: " + hint)
		},
	})
}
