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
		Use:   "recover",
		Short: "Recover from a permanent loss of quorum",
		Long: `Show which data this peer has and which writes may be lost. With
--accept-data-loss, create a new cluster from this data, with this host as its
first peer.

Use it only if the cluster has lost its quorum permanently, and only on one
peer: the one with the most recent data.`,
		Example: `  # Show what would be recovered
  controld recover

  # Create the new cluster
  controld recover --accept-data-loss`,
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			cfg, err := f.load()
			if err != nil {
				return err
			}
			ctx, cancel := context.WithTimeout(c.Context(), enrollTimeout)
			defer cancel()
			return enroll.Recover(ctx, enroll.RecoverOptions{Config: cfg, Revision: *rev, AcceptDataLoss: accept, Out: c.OutOrStdout(), Amend: controlplane.ProtectVolumes})
		},
	}
	rev = revisionFlags(c)
	c.Flags().BoolVar(&accept, "accept-data-loss", false, "create the new cluster; writes that this peer never received are lost")
	return c
}
