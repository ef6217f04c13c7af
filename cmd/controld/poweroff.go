package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/tripod-cluster/tripod/cmd/internal/cli"
	"github.com/tripod-cluster/tripod/controlplane/peer"
	"github.com/tripod-cluster/tripod/internal/diagnostics/health"
	"github.com/tripod-cluster/tripod/internal/power/sitepower"
)

func poweroffCommand() *cobra.Command {
	var request peer.PoweroffRequest
	var yes, cancel bool
	c := &cobra.Command{
		Use:   "poweroff",
		Short: "Power off every host of the site, in order",
		Long: `Stop the applications, then the databases, then the storage and system pods.
Take a snapshot, and power off the nodes and finally the peers. Pods stay on
their nodes, and no node is fenced. Run this on any peer. It needs no quorum,
and continues if the command is interrupted.

To start the site, switch the hosts on in any order. The first peer starts the
other hosts that have a BMC or Wake-on-LAN.

The exit code is 2 if a host may stay on, or if a phase failed on a host.`,
		Example: `  controld poweroff --dry-run
  controld poweroff --yes --deadline 3m
  controld poweroff --cancel`,
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			if cancel {
				return cancelPoweroff(c.Context(), c.OutOrStdout(), admin)
			}
			if _, err := sitepower.NewSchedule(request.Deadline); err != nil {
				return err
			}
			if !yes && !request.DryRun {
				return errors.New("this powers off every host of the cluster: see the plan with --dry-run, and confirm with --yes")
			}
			return runPoweroff(c.Context(), c.OutOrStdout(), admin, request)
		},
	}
	c.Flags().DurationVar(&request.Deadline, "deadline", 5*time.Minute, "time until all hosts must be off, from 30s to 2h")
	c.Flags().BoolVar(&request.DryRun, "dry-run", false, "print the plan and change nothing")
	c.Flags().BoolVar(&yes, "yes", false, "confirm that every host is powered off")
	c.Flags().BoolVar(&cancel, "cancel", false, "cancel a power-off, or stop waiting for hosts after one")
	c.MarkFlagsMutuallyExclusive("cancel", "dry-run")
	c.MarkFlagsMutuallyExclusive("cancel", "deadline")
	return c
}

func runPoweroff(ctx context.Context, out io.Writer, admin *peer.Admin, request peer.PoweroffRequest) error {
	ctx, cancel := context.WithTimeout(ctx, request.Deadline)
	defer cancel()
	// If controld hangs, a UPS daemon needs the rest of the time for its fallback.
	starting, cancelStart := context.WithTimeout(ctx, request.Deadline/2)
	defer cancelStart()
	plan, err := admin.Poweroff(starting, request)
	if err != nil {
		return err
	}
	printPoweroffPlan(out, plan)
	if request.DryRun {
		_, err := fmt.Fprintln(out, "This was a dry run. Nothing was changed.")
		return err
	}
	return followPoweroff(ctx, out, admin.PoweroffProgress)
}

func printPoweroffPlan(out io.Writer, plan peer.PoweroffPlan) {
	table := cli.NewTable(out, "PHASE", "STARTS WITHIN", "APPLIES TO")
	for _, phase := range plan.Phases {
		fmt.Fprintf(table, "%s\t%v\t%s\n", phase.Name, phase.LatestStart.Round(time.Second), health.Printable(phase.Subjects))
	}
	_ = table.Flush() // A closed terminal must not affect the power-off.
	fmt.Fprintln(out)
	for _, note := range plan.Notes {
		fmt.Fprintln(out, "note:", health.Printable(note))
	}
}

// followPoweroff prints the phases until the last one. It outlasts a restart of controld.
func followPoweroff(ctx context.Context, out io.Writer, read func(context.Context) (peer.PoweroffProgress, error)) error {
	began, printed := time.Now(), 0
	for {
		progress, err := read(ctx)
		if err == nil && len(progress.Phases) == 0 {
			return errors.New("the power-off was cancelled")
		}
		for ; printed < len(progress.Phases); printed++ {
			fmt.Fprintf(out, "%-6v starting the %s phase\n", time.Since(began).Round(time.Second), progress.Phases[printed])
		}
		if progress.Done {
			fmt.Fprintln(out, "The peers are powering off now.")
			return reportPoweroffProblems(out, progress.Problems)
		}
		if !sitepower.Sleep(ctx, 200*time.Millisecond) {
			return errors.New("stopped waiting, but the power-off continues: to cancel it, run `controld poweroff --cancel`")
		}
	}
}

func cancelPoweroff(ctx context.Context, out io.Writer, admin *peer.Admin) error {
	result, err := admin.CancelPoweroff(ctx)
	if err != nil {
		return err
	}
	if result.Found {
		fmt.Fprintln(out, "Cancelled. Stopped pods start again, and evictions, fencing and autoscaling resume.")
	} else {
		fmt.Fprintln(out, "No power-off is in progress on this peer. The cancellation was sent to the other hosts.")
	}
	return reportPoweroffProblems(out, result.Problems)
}

func reportPoweroffProblems(out io.Writer, problems []string) error {
	for _, problem := range problems {
		fmt.Fprintln(out, "!", health.Printable(problem))
	}
	if len(problems) > 0 {
		return cli.Exit(cli.ExitDegraded, errors.New("not every step succeeded: see the problems above, and check the power of the hosts"))
	}
	return nil
}
