package main

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/tripod-cluster/tripod/controlplane"
	"github.com/tripod-cluster/tripod/controlplane/enroll"
)

func recoverCommand(f *flags) *cobra.Command {
	var accept bool
	var rev *enroll.Revision
	c := &cobra.Command{
		Use: "recover", Short: "Begin a new cluster with what this peer holds", Args: cobra.NoArgs,
		Long: "recover is for a cluster that has lost a majority of its peers for good. It says what this\npeer holds and what may be lost, and with --accept-data-loss makes this peer the first of a\nnew cluster that holds it. Run it on one peer only: the one that holds most.",
		RunE: func(c *cobra.Command, _ []string) error {
			cfg, err := f.load()
			if err != nil {
				return err
			}
			ctx, cancel := context.WithTimeout(c.Context(), enrollTimeout)
			defer cancel()
			return enroll.Recover(ctx, enroll.RecoverOptions{Config: cfg, Revision: *rev, AcceptDataLoss: accept, Out: c.OutOrStdout(), Amend: controlplane.AmendRestoredState})
		},
	}
	rev = revisionFlags(c)
	c.Flags().BoolVar(&accept, "accept-data-loss", false, "begin the new cluster; writes that this peer never got are lost")
	return c
}
