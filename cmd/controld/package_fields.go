package main

import (
	"fmt"
	"maps"
	"slices"

	"github.com/spf13/cobra"

	"github.com/tripod-cluster/tripod/cmd/internal/cli"
	"github.com/tripod-cluster/tripod/controlplane/apiserver"
	"github.com/tripod-cluster/tripod/internal/kube/kubeversion"
)

func packageFieldsCommand() *cobra.Command {
	return cli.Service(&cobra.Command{
		Use:     "package-fields",
		Short:   "Print the supported APIs and settings for the package build",
		Example: "  controld package-fields",
		Args:    cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			fields := apiserver.Support(kubeversion.Built).Fields()
			for _, name := range slices.Sorted(maps.Keys(fields)) {
				if _, err := fmt.Fprintf(c.OutOrStdout(), "%s=%s\n", name, fields[name]); err != nil {
					return err
				}
			}
			return nil
		},
	})
}
