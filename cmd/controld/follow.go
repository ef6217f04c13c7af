package main

import (
	"context"
	"io"

	"github.com/spf13/cobra"

	"github.com/tripod-cluster/tripod/cmd/internal/cli"
	"github.com/tripod-cluster/tripod/features/membership/enroll"
)

func followCommand(f *flags) *cobra.Command {
	var cluster string
	c := cli.Disruptive(&cobra.Command{
		Use:   "follow",
		Short: "Resolve a split brain by joining the other cluster",
		Long: "Resolve a split brain, in which two copies of a cluster are running. This can\n" +
			"happen after a restore or recovery that the old cluster did not agree to.\n" +
			"`controld status` shows both clusters.\n\n" +
			"Run this command on each peer of the cluster that you want to abandon. The peer\n" +
			"sets its data aside, without deleting it, and joins the other cluster. If the\n" +
			"other cluster is permanently gone, pass the ID of the peer's own cluster to make\n" +
			"it serve again.",
		Example: "  controld follow --yes",
		Args:    cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			cfg, err := f.load()
			if err != nil {
				return err
			}
			_, err = confirmAndEnroll(c, func(ctx context.Context, out io.Writer, confirmed, dryRun bool) error {
				return enroll.Follow(ctx, enroll.FollowOptions{Config: cfg, ClusterID: cluster, Yes: confirmed, DryRun: dryRun, Out: out})
			})
			return err
		},
	})
	c.Flags().StringVar(&cluster, "cluster", "", "ID of the cluster to join, if there is more than one")
	return c
}
