package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/cmd/internal/cli"
	"github.com/tripod-cluster/tripod/features/power/powerapi"
	"github.com/tripod-cluster/tripod/features/power/sitepower"
)

func poweroffCommand() *cobra.Command {
	var request powerapi.PoweroffRequest
	var cancel bool
	c := cli.Disruptive(&cobra.Command{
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
				return cancelPoweroff(c)
			}
			if _, err := sitepower.NewSchedule(request.Deadline); err != nil {
				return err
			}
			plan := cli.Plan{
				Preview:    func(io.Writer) error { return previewPoweroff(c, request) },
				Unattended: cli.Refuse("this powers off every host of the cluster: see the plan with --dry-run, and confirm with --yes"),
			}
			if proceed, err := cli.Confirm(c, plan); !proceed {
				return err
			}
			return runPoweroff(c, request)
		},
	})
	c.Flags().DurationVar(&request.Deadline, "deadline", 5*time.Minute, "time until all hosts must be off, from 30s to 2h")
	cli.AddOutputFlag(c)
	c.Flags().BoolVar(&cancel, "cancel", false, "cancel a power-off, or stop waiting for hosts after one")
	c.MarkFlagsMutuallyExclusive("cancel", "deadline")
	return c
}

func requestPoweroff(ctx context.Context, request powerapi.PoweroffRequest) (powerapi.PoweroffPlan, error) {
	// If controld hangs, a UPS daemon needs the rest of the time for its fallback.
	ctx, cancel := context.WithTimeout(ctx, request.Deadline/2)
	defer cancel()
	return powerapi.NewClient(admin).Poweroff(ctx, request)
}

func previewPoweroff(c *cobra.Command, request powerapi.PoweroffRequest) error {
	request.DryRun = true
	plan, err := requestPoweroff(c.Context(), request)
	if err != nil {
		return err
	}
	return cli.PrintPreview(c, plan, func(w io.Writer) error { printPoweroffPlan(w, plan); return nil })
}

func runPoweroff(c *cobra.Command, request powerapi.PoweroffRequest) error {
	ctx, cancel := context.WithTimeout(c.Context(), request.Deadline)
	defer cancel()
	plan, err := requestPoweroff(ctx, request)
	if err != nil {
		return err
	}
	out := cli.ProgressWriter(c)
	printPoweroffPlan(out, plan)
	return errors.Join(cli.Print(c, plan, nil), followPoweroff(ctx, out, powerapi.NewClient(admin).PoweroffProgress))
}

func printPoweroffPlan(out io.Writer, plan powerapi.PoweroffPlan) {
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
func followPoweroff(ctx context.Context, out io.Writer, read func(context.Context) (powerapi.PoweroffProgress, error)) error {
	printed := 0
	watcher := cli.Watch(out, 200*time.Millisecond)
	watcher.ScriptPrefix = func(elapsed time.Duration) string { return fmt.Sprintf("%-6v ", elapsed.Round(time.Second)) }
	for watcher.Next(ctx) {
		progress, err := read(ctx)
		if err == nil && len(progress.Phases) == 0 {
			return errors.New("the power-off was cancelled")
		}
		for ; printed < len(progress.Phases); printed++ {
			watcher.Show("starting the " + progress.Phases[printed] + " phase")
		}
		if progress.Done {
			fmt.Fprintln(out, "The peers are powering off now.")
			return reportPoweroffProblems(out, progress.Problems)
		}
	}
	return errors.New("stopped waiting, but the power-off continues: to cancel it, run `controld poweroff --cancel`")
}

func cancelPoweroff(c *cobra.Command) error {
	plan := cli.Plan{
		Preview: func(out io.Writer) error { return previewPoweroffCancellation(c.Context(), out) },
		Effects: "This tells all hosts to stay on and to start their stopped pods. Evictions, fencing and autoscaling resume, " +
			"also for hosts that are still off.",
	}
	if proceed, err := cli.Confirm(c, plan); !proceed {
		return err
	}
	out := cli.ProgressWriter(c)
	result, err := powerapi.NewClient(admin).CancelPoweroff(c.Context())
	if err != nil {
		return err
	}
	if result.Found {
		fmt.Fprintln(out, "Cancelled. Stopped pods start again, and evictions, fencing and autoscaling resume.")
	} else {
		fmt.Fprintln(out, "No power-off is in progress on this peer. The cancellation was sent to the other hosts.")
	}
	return errors.Join(cli.Print(c, result, nil), reportPoweroffProblems(out, result.Problems))
}

func previewPoweroffCancellation(ctx context.Context, out io.Writer) error {
	progress, err := powerapi.NewClient(admin).PoweroffProgress(ctx)
	if err != nil {
		return cli.PreviewUnavailable(err)
	}
	if len(progress.Phases) == 0 {
		_, err = fmt.Fprintln(out, "This peer is not running a power-off.")
		return err
	}
	_, err = fmt.Fprintf(out, "The power-off is in the %s phase.\n", progress.Phases[len(progress.Phases)-1])
	return err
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
