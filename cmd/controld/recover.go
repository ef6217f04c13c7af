package main

import (
	"context"
	"errors"
	"io"

	"github.com/spf13/cobra"

	"github.com/tripod-cluster/tripod/cmd/internal/cli"
	"github.com/tripod-cluster/tripod/features/diagnostics/peer/supportbundle"
	"github.com/tripod-cluster/tripod/features/membership/enroll"
	"github.com/tripod-cluster/tripod/features/restore/restorestate/amend"
)

func recoverCommand(f *flags) *cobra.Command {
	var rev *enroll.Revision
	c := cli.Disruptive(&cobra.Command{
		Use:   "recover",
		Short: "Recover from a permanent loss of quorum",
		Long: `Show which data this peer has and which writes may be lost. After a
confirmation, create a new cluster from this data, with this host as its
first peer.

Use it only if the cluster has lost its quorum permanently, and only on one
peer: the one with the most recent data.

The exit code is 2 if the cluster runs, but some volumes could not be checked.`,
		Example: `  # Show what would be recovered
  controld recover --dry-run

  # Create the new cluster
  controld recover --accept-data-loss`,
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			cfg, err := f.load()
			if err != nil {
				return err
			}
			if err := f.checkEnrollment(cfg); err != nil {
				return err
			}
			_, err = confirmAndEnroll(c, func(ctx context.Context, out io.Writer, confirmed, dryRun bool) error {
				err := enroll.Recover(ctx, enroll.RecoverOptions{
					Config: cfg, Revision: *rev, AcceptDataLoss: confirmed, DryRun: dryRun, Out: out,
					Amend: amend.ProtectVolumes, ReadLiveState: supportbundle.ReadRaftCopy,
				})
				if errors.Is(err, enroll.ErrNoLiveState) {
					return cli.PreviewUnavailable(err)
				}
				if errors.Is(err, enroll.ErrIncomplete) {
					return cli.Exit(cli.ExitDegraded, err)
				}
				return err
			})
			return err
		},
	})
	rev = revisionFlags(c)
	cli.AliasFlag(c, "accept-data-loss", "yes")
	return c
}
