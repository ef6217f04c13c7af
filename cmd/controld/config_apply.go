package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/cmd/internal/cli"
	"github.com/tripod-cluster/tripod/features/siteconfig/sections"
	"github.com/tripod-cluster/tripod/features/siteconfig/sitefile"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

const (
	defaultApplyTimeout = 30 * time.Minute
	// restartPatience is how long a plan waits for this peer, which an earlier run may have restarted.
	restartPatience = time.Minute
)

func configApplyCommand(global *flags) *cobra.Command {
	var timeout time.Duration
	c := cli.Disruptive(&cobra.Command{
		Use:   "apply FILE",
		Short: "Make the site equal to a site file",
		Long: `Validate the whole file, show the plan, and apply it: first the settings, then
DNS, address pools, the network, security, fencing and storage. A key that the
file leaves out stays unchanged, but a map or list that it has, such as dns.hosts
or nodes.settings, is the whole value. A disk, a key or data is never removed
because a line is missing. "-" is standard input.

Without a terminal, a plan needs --yes if it removes an entry, or if it restarts
a site of one or two peers, whose API is unavailable during each restart.

Where a setting needs it, the peers restart one at a time. If one does not serve
with the new value, the old value returns and the command fails with the reason.
It also waits until each Ready node has applied or refused its settings.

If the command fails or is interrupted, run it again. It continues where it
stopped, and changes nothing if the site matches the file. The exit code is 2 if
all changes are stored, but one of them could not be verified.`,
		Example: `  controld config apply site.yaml --dry-run
  controld config apply site.yaml --yes -o json`,
		Args:              cobra.ExactArgs(1),
		ValidArgsFunction: cli.Positional(cli.Files),
		RunE: func(c *cobra.Command, args []string) error {
			if timeout <= 0 {
				return errors.New("--wait needs a positive duration, such as 30m")
			}
			in, err := sitefile.Read(args[0], c.InOrStdin())
			if err != nil {
				return err
			}
			cfg, err := global.load()
			if err != nil {
				return err
			}
			plan, err := checkedPlan(c, in, cfg.StateDir, timeout, nil)
			if err != nil {
				return global.explainTestRestore(err)
			}
			if proceed, err := confirmPlan(c, plan); !proceed {
				return err
			}
			outcome, err := applyPlan(c, plan, timeout)
			if err != nil && !errors.Is(err, sections.ErrUnverified) {
				return err
			}
			if err != nil {
				return cli.Exit(cli.ExitDegraded, errors.Join(err, cli.Print(c, outcome, nil)))
			}
			return cli.Print(c, outcome, cli.Text("%s\n", summarizeOutcome(outcome)))
		},
	})
	cli.AddOutputFlag(c)
	c.Flags().DurationVar(&timeout, "wait", defaultApplyTimeout, "how long to wait for the peers and the operations")
	cli.AliasFlag(c, "timeout", "wait")
	return c
}

// explainTestRestore replaces the error of a daemon that lacks the site's routes because it runs a test restore.
func (f *flags) explainTestRestore(err error) error {
	if !errors.Is(err, hostapi.ErrUnsupported) {
		return err
	}
	cfg, loadErr := f.load()
	if loadErr != nil {
		return err
	}
	if id, idErr := peer.ReadIdentity(cfg.StateDir); idErr != nil || !id.Alone {
		return err
	}
	return errors.New("this host runs a test restore (--alone), which uses only its own controld.yaml: edit that file and restart controld, or run this command on a peer of the site")
}

// checkedPlan compares the site with a file, and validates every change by a dry run.
func checkedPlan(c *cobra.Command, in sitefile.Input, stateDir string, timeout time.Duration, adjust func(*sections.Sections)) (plan *sitefile.Plan, err error) {
	ctx, cancel := context.WithTimeout(c.Context(), timeout)
	defer cancel()
	patience := restartPatience
	if _, err := peer.ReadIdentity(stateDir); err != nil { // No daemon is going to start.
		patience = 0
	}
	retrying, stop := context.WithTimeout(ctx, patience)
	defer stop()
	err = sitefile.Retry(retrying, cli.ProgressWriter(c), func() (err error) {
		if plan, err = sitefile.Compare(ctx, admin, in, stateDir, adjust); err != nil {
			return err
		}
		return plan.Check(ctx)
	})
	return plan, err
}

// confirmPlan shows the plan once, also with --yes. It asks only if there is something to change.
func confirmPlan(c *cobra.Command, plan *sitefile.Plan) (proceed bool, err error) {
	outcome := sitefile.Outcome{Changed: len(plan.Differences) > 0, Report: plan.Report}
	shown := false
	preview := func(io.Writer) error {
		shown = true
		return cli.PrintPreview(c, outcome, plan.Print)
	}
	question := cli.Plan{Preview: preview}
	if disruptions := plan.Disruptions(); len(disruptions) > 0 {
		question.Unattended = cli.Refuse("nothing was changed, because the plan needs a confirmation:\n" +
			strings.Join(disruptions, "\n") + "\nSee the plan with --dry-run, and add --yes to apply it")
	}
	if outcome.Changed || cli.DryRun(c) {
		if proceed, err := cli.Confirm(c, question); !proceed || shown {
			return proceed, err
		}
	}
	err = plan.Print(cli.ProgressWriter(c))
	return err == nil, err
}

func applyPlan(c *cobra.Command, plan *sitefile.Plan, timeout time.Duration) (sitefile.Outcome, error) {
	ctx, cancel := context.WithTimeoutCause(c.Context(), timeout, fmt.Errorf("%v have passed", timeout))
	defer cancel()
	return plan.Apply(ctx, cli.ProgressWriter(c))
}

func summarizeOutcome(o sitefile.Outcome) string {
	switch {
	case o.Changed && len(o.Waiting) > 0:
		return "The file is applied. What waits for more hosts follows as they join."
	case o.Changed:
		return "The file is applied."
	case len(o.Waiting) > 0:
		return "Nothing was changed. What waits for more hosts follows as they join."
	}
	return "The site matches the file. Nothing was changed."
}
