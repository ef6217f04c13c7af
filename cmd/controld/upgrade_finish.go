package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/tripod-cluster/tripod/api/operation"
	"github.com/tripod-cluster/tripod/cmd/internal/cli"
	"github.com/tripod-cluster/tripod/features/upgrade"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

func upgradeFinishCommand() *cobra.Command {
	return cli.Disruptive(&cobra.Command{
		Use:   "finish",
		Short: "Move the cluster to the installed Kubernetes minor version",
		Long: `Stop emulating the previous Kubernetes minor version. This checks for removed
APIs, takes a snapshot, restarts the peers one at a time, and migrates the
stored objects. Afterwards, a rollback needs a restore of that snapshot.

The cluster performs these steps. Run the command again to see their progress.`,
		Example: "  controld upgrade finish --dry-run\n  controld upgrade finish",
		Args:    cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			var s upgrade.KubernetesStatus
			plan := cli.Plan{Effects: "If the cluster emulates an earlier Kubernetes version, this restarts the peers one at a time. A rollback then needs a restore."}
			sent, err := confirmAndSend(c, plan, func(ctx context.Context) (err error) {
				s, err = hostapi.Call(ctx, admin, upgrade.FinishRoute, hostapi.None{})
				return err
			})
			if !sent {
				return err
			}
			return watchFinish(c.Context(), c.OutOrStdout(), s)
		},
	})
}

// watchFinish tolerates errors, because the local peer restarts too.
func watchFinish(ctx context.Context, out io.Writer, s upgrade.KubernetesStatus) error {
	if s.Snapshot != "" {
		fmt.Fprintf(out, "the snapshot of the previous version is %s\n", s.Snapshot)
	}
	for progress := cli.Watch(out, 500*time.Millisecond); s.State != ""; {
		if s.State == operation.Stopped {
			return cli.Exit(cli.ExitDegraded, fmt.Errorf("%s: the upgrade continues when that is corrected", s.Progress))
		}
		progress.Show(s.Progress)
		if !progress.Pause(ctx) {
			return errors.New("the upgrade continues in the background: `controld status` shows its progress")
		}
		if now, err := hostapi.Call(ctx, admin, upgrade.KubernetesRoute, hostapi.None{}); err == nil {
			s = now
		} else {
			progress.ShowDetail("waiting for controld on this host to respond: " + err.Error())
		}
	}
	_, err := fmt.Fprintf(out, "the cluster serves Kubernetes %s\n", s.Version)
	return err
}

func upgradeForgetRequestsCommand() *cobra.Command {
	return cli.Changing(&cobra.Command{
		Use:   "forget-requests",
		Short: "Delete the recorded requests for alpha and beta APIs",
		Long: `The preflight check fails if a client has requested an API that the new version
removes. Run this command after you have updated those clients. Later requests
are recorded again.`,
		Example: "  controld upgrade forget-requests",
		Args:    cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			count, err := hostapi.Call(c.Context(), admin, upgrade.ForgetRequestsRoute, hostapi.None{})
			if err != nil {
				return err
			}
			_, err = fmt.Fprintf(c.OutOrStdout(), "deleted records: %d\n", count)
			return err
		},
	})
}
