package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/cmd/internal/cli"
	"github.com/tripod-cluster/tripod/features/upgrade"
	"github.com/tripod-cluster/tripod/features/upgrade/upkeep"
	"github.com/tripod-cluster/tripod/internal/host/journal"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

func getUpgrade(ctx context.Context, id string) (upgrade.Progress, error) {
	p, err := hostapi.Call(ctx, admin, upgrade.ProgressRoute, upgrade.ProgressQuery{ID: id})
	return upgrade.Progress(p), err
}

// sendAndWatchUpgrade sends a request about the upgrade, and then prints the progress.
func sendAndWatchUpgrade[Request any](c *cobra.Command, route hostapi.Route[Request, upgrade.CompactProgress], request Request) error {
	p, err := hostapi.Call(c.Context(), admin, route, request)
	if err != nil {
		return err
	}
	last, err := watchUpgrade(c.Context(), cli.ProgressWriter(c), upgrade.Progress(p))
	if cli.JSON(c) && last.Check && !last.Runs() {
		printErr := last.CheckReport().Print(c.OutOrStdout(), "json") // A failed check has a report too.
		return cmp.Or(err, printErr)
	}
	return errors.Join(err, cli.Print(c, last, nil))
}

// confirmAndWatchUpgrade is sendAndWatchUpgrade after a confirmation.
func confirmAndWatchUpgrade[Request any](c *cobra.Command, route hostapi.Route[Request, upgrade.CompactProgress], request Request, effects string) error {
	preview := func(ctx context.Context) error {
		p, err := hostapi.Call(ctx, admin, route, request)
		if err != nil {
			return err
		}
		return cli.PrintPreview(c, upgrade.Progress(p), func(w io.Writer) error { return printUpgradePlan(w, p.Plan) })
	}
	if proceed, err := cli.Confirm(c, cli.Plan{Effects: effects, Preview: func(io.Writer) error { return preview(hostapi.WithDryRun(c.Context())) }}); !proceed {
		return err
	}
	return sendAndWatchUpgrade(c, route, request)
}

// printUpgradePlan prints the remaining steps, unless the plan has ended or is about to be paused or reversed.
func printUpgradePlan(w io.Writer, p upgrade.Plan) error {
	if !p.Runs() || p.Then != "" {
		return nil
	}
	var steps []string
	for _, host := range p.Hosts[min(p.At, len(p.Hosts)):] {
		steps = append(steps, host.String())
	}
	_, err := fmt.Fprintf(w, "install: %s\norder:   %s\ndrain:   %t\nreboot:  %t\n", describeUpgradeTarget(p), peer.SummarizeHosts(steps), p.Drain, p.Reboot)
	return err
}

func upgradeCommand() *cobra.Command {
	var q upgrade.Request
	var noReboot bool
	c := cli.Disruptive(&cobra.Command{
		Use:   "upgrade",
		Short: "Upgrade all hosts to the newest packages in the supply",
		Long: `Run a preflight check, take a snapshot, and upgrade one host at a time: first
the peers, then the nodes. The upgrade stops at the first failure, and the exit
code is then 2.

The cluster performs the upgrade, and this command shows its progress. Run the
command again to resume an unfinished upgrade. --dry-run only shows the plan,
while --check also downloads the packages to the hosts and checks them.`,
		Example: `  # Run only the preflight check
  controld upgrade --check

  # Upgrade Tripod
  controld upgrade

  # Install operating system updates on all hosts except one node
  controld upgrade --system --skip host4`,
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			p, err := getUpgrade(c.Context(), "")
			switch {
			case err != nil:
				return err
			case p.Open() && !flagsMatchRunningUpgrade(c, q, p.Request):
				return errors.New("another upgrade is in progress: run `controld upgrade` without flags to resume it; see `controld upgrade status`")
			case p.Open():
				resume := upgrade.CommandRequest{Command: "resume", Skip: q.Skip}
				return confirmAndWatchUpgrade(c, upgrade.CommandRoute, resume, "This resumes the unfinished upgrade or rollback.")
			}
			q.Reboot = q.System && !noReboot
			if !c.Flags().Changed("drain") {
				q.Drain = q.Reboot
			}
			if q.Check {
				return sendAndWatchUpgrade(c, upgrade.BeginRoute, q)
			}
			return confirmAndWatchUpgrade(c, upgrade.BeginRoute, q, "This starts a new upgrade: the preflight check, a snapshot, and then one host at a time.")
		},
	})
	f := c.Flags()
	f.StringVar(&q.To, "to", "", "package version to install (default: the highest in the supply, unless it was rolled back)")
	f.BoolVar(&q.Check, "check", false, "run only the preflight check")
	f.BoolVar(&q.Drain, "drain", false, "cordon and drain each node before it is upgraded (default: only if hosts are rebooted)")
	f.BoolVar(&q.System, "system", false, "upgrade the operating system packages instead of Tripod, and reboot each host that changes")
	f.BoolVar(&noReboot, "no-reboot", false, "with --system, do not reboot hosts")
	f.StringSliceVar(&q.Skip, "skip", nil, "comma-separated names of nodes to leave unchanged")
	cli.CompleteFlag(c, "skip", completeNodes)
	cli.AddOutputFlag(c)
	c.MarkFlagsMutuallyExclusive("check", "dry-run")
	c.AddCommand(upgradeStatusCommand(), upgradeBackCommand(), upgradePauseCommand(), upgradeCancelCommand(), upgradeFinishCommand(), upgradeForgetRequestsCommand())
	return c
}

func upgradeBackCommand() *cobra.Command {
	request := upgrade.CommandRequest{Command: "back"}
	c := cli.Disruptive(&cobra.Command{
		Use:     "back",
		Aliases: []string{"rollback"},
		Short:   "Roll back the last upgrade",
		Long: `Reinstall the package versions that the hosts had before the last upgrade,
starting with the host that was upgraded last.`,
		Example: "  controld upgrade back",
		Args:    cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			return confirmAndWatchUpgrade(c, upgrade.CommandRoute, request, "This reinstalls the earlier packages, one host at a time.")
		},
	})
	c.Flags().BoolVar(&request.AcceptRevoked, "accept-revoked", false, "roll back even if the earlier release accepts certificates that were revoked")
	c.Flags().StringSliceVar(&request.Skip, "skip", nil, "comma-separated names of nodes to leave unchanged")
	cli.CompleteFlag(c, "skip", completeNodes)
	return c
}

func upgradePauseCommand() *cobra.Command {
	return cli.Changing(&cobra.Command{
		Use:   "pause",
		Short: "Pause the upgrade after the current host",
		Long: "Pause the upgrade when the current host has finished. Run `controld upgrade` to\n" +
			"resume. The exit code is 2 if a failure has stopped the upgrade instead.",
		Example: "  controld upgrade pause",
		Args:    cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			p, err := hostapi.Call(c.Context(), admin, upgrade.CommandRoute, upgrade.CommandRequest{Command: "pause"})
			if err != nil {
				return err
			}
			last, err := watchUpgrade(c.Context(), c.OutOrStdout(), upgrade.Progress(p))
			if last.Paused() {
				c.PrintErrf("the upgrade is paused after %d of %d steps: `controld upgrade` resumes it\n", last.At, len(last.Hosts))
				return nil
			}
			return err
		},
	})
}

func upgradeCancelCommand() *cobra.Command {
	return cli.Disruptive(&cobra.Command{
		Use:   "cancel",
		Short: "Cancel a stopped upgrade without rolling back",
		Long: `Cancel an upgrade that is paused or has failed. Every host keeps the packages
that it has now.`,
		Example: "  controld upgrade cancel",
		Args:    cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			return confirmAndWatchUpgrade(c, upgrade.CommandRoute, upgrade.CommandRequest{Command: "cancel"}, "This ends the upgrade, and may leave the hosts with different versions.")
		},
	})
}

// flagsMatchRunningUpgrade reports whether the given flags match those of the upgrade in progress.
func flagsMatchRunningUpgrade(c *cobra.Command, q, running upgrade.Request) bool {
	for flag, same := range map[string]bool{"to": q.To == running.To, "check": q.Check == running.Check, "drain": q.Drain == running.Drain, "no-reboot": !running.Reboot} {
		if c.Flags().Changed(flag) && !same {
			return false
		}
	}
	return q.System == running.System || !c.Flags().Changed("system")
}

func upgradeStatusCommand() *cobra.Command {
	var watch bool
	c := cli.Reporting(&cobra.Command{
		Use:     "status",
		Short:   "Show the progress of the last upgrade",
		Example: "  controld upgrade status\n  controld upgrade status --watch",
		Args:    cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			p, err := getUpgrade(c.Context(), "")
			if err != nil {
				return err
			}
			if watch && p.ID != "" {
				p, err = watchUpgrade(c.Context(), cli.ProgressWriter(c), p)
				return errors.Join(err, cli.Print(c, p, nil))
			}
			return cli.Print(c, p, func(w io.Writer) error {
				if p.ID == "" {
					_, err := fmt.Fprintln(w, "there has been no upgrade")
					return err
				}
				fmt.Fprintln(w, describeUpgradeStage(p.Plan))
				for _, why := range p.Waits {
					fmt.Fprintln(w, "  "+why)
				}
				return printOutcome(w, p.Plan)
			})
		},
	})
	c.Flags().BoolVarP(&watch, "watch", "w", false, "show the progress until the upgrade ends or stops")
	return c
}

// describeUpgradeTarget names the packages that a plan installs.
func describeUpgradeTarget(p upgrade.Plan) string {
	switch {
	case p.Back:
		return "the earlier packages" + describeEarlierVersions(p)
	case p.System:
		return "the system updates"
	}
	return p.To
}

// describeEarlierVersions lists in parentheses the versions of Tripod that the hosts had before a plan, if it changes them.
func describeEarlierVersions(p upgrade.Plan) string {
	var versions []string
	for _, h := range p.Hosts {
		if version := cmp.Or(h.Before["controld"], h.Before["noded"]); version != "" && !slices.Contains(versions, version) {
			versions = append(versions, version)
		}
	}
	if len(versions) == 0 {
		return ""
	}
	return " (" + strings.Join(versions, ", ") + ")"
}

func describeUpgradeStage(p upgrade.Plan) string {
	h, _ := p.Current()
	prefix := fmt.Sprintf("[%d/%d] %s: ", p.At+1, len(p.Hosts), h)
	if p.Held && p.Runs() {
		return prefix + "waiting until the other peers are healthy"
	}
	return map[upgrade.Stage]string{
		upgrade.Preflight: "running the preflight check for " + describeUpgradeTarget(p),
		upgrade.Snapshot:  "taking a snapshot",
		upgrade.Drain:     prefix + "draining",
		upgrade.Install:   prefix + "installing " + describeUpgradeTarget(p),
		upgrade.Reboot:    prefix + "rebooting",
		upgrade.Settle:    prefix + "waiting until the cluster is healthy",
		upgrade.Done:      "done",
	}[p.Stage]
}

// watchUpgrade prints each stage until the upgrade finishes or stops, and returns its last known state. It tolerates
// errors, because the local peer restarts during the upgrade.
func watchUpgrade(ctx context.Context, out io.Writer, p upgrade.Progress) (upgrade.Progress, error) {
	progress := cli.Watch(out, 200*time.Millisecond)
	progress.ScriptPrefix = cli.ElapsedPrefix
	noted := map[string]bool{} // notes are printed as they appear, not only at the end
	for id := strings.TrimSuffix(p.ID, "-back"); p.Runs(); {
		for _, n := range p.Notes {
			if !noted[n] {
				noted[n] = true
				fmt.Fprintf(out, "note: %s\n", n)
			}
		}
		progress.Show(describeUpgradeStage(p.Plan))
		if len(p.Waits) > 0 {
			progress.ShowDetail(p.Waits[0])
		}
		if !progress.Pause(ctx) {
			return p, stoppedWatchingError(p.Plan)
		}
		if now, err := getUpgrade(ctx, p.ID); err != nil {
			p.Waits = []string{"waiting for controld on this host to respond: " + err.Error()}
		} else if strings.HasPrefix(now.ID, id) {
			p = now
		} else if now.Runs() && p.Stage != upgrade.Preflight {
			return p, errors.New("this upgrade has ended, and another one has started: see `controld upgrade status`")
		}
	}
	outcome := p.Plan
	outcome.Notes = slices.DeleteFunc(slices.Clone(p.Notes), func(n string) bool { return noted[n] })
	return p, printOutcome(out, outcome)
}

// stoppedWatchingError says what continues after the command was interrupted.
func stoppedWatchingError(p upgrade.Plan) error {
	if p.Check {
		return errors.New("the preflight check continues in the background, and ends by itself: it installs nothing and reboots no host")
	}
	subject := "upgrade"
	if p.Back {
		subject = "rollback"
	}
	return fmt.Errorf("the %s continues in the background: `controld upgrade status` shows its progress, and `controld upgrade pause` stops it", subject)
}

var errUpgradeStopped = errors.New("the upgrade has stopped")

// printOutcome prints the result of an upgrade. It returns an error if the upgrade stopped before completion.
func printOutcome(out io.Writer, p upgrade.Plan) error {
	if p.Snapshot != "" && !p.Back {
		fmt.Fprintf(out, "the pre-upgrade snapshot is %s\n", p.Snapshot)
	}
	for _, n := range p.Notes {
		if n == upgrade.CancelledNote { // Stored plans have this text, so only its display can change.
			n = "the upgrade was cancelled, and each host keeps the packages that it has now"
		}
		fmt.Fprintf(out, "note: %s\n", n)
	}
	why := "\n- " + strings.Join(p.Stopped, "\n- ")
	switch {
	case p.Runs():
	case p.StoppedByRestore():
		return cli.Exit(cli.ExitDegraded, fmt.Errorf("%w:%s\nA restore does not change installed packages, so hosts may already have the new version", errUpgradeStopped, why))
	case p.Stopped != nil && p.Stage == upgrade.Preflight:
		return cli.Exit(cli.ExitDegraded, fmt.Errorf("the preflight check failed, and nothing has been changed:%s", why))
	case p.Stopped != nil:
		return cli.Exit(cli.ExitDegraded, fmt.Errorf("%w after %d of %d steps; the remaining hosts are unchanged:%s\n`controld upgrade` retries, `controld upgrade back` rolls back", errUpgradeStopped, p.At, len(p.Hosts), why))
	case slices.Contains(p.Notes, upgrade.CancelledNote):
	case len(p.Hosts) == 0:
		fmt.Fprintf(out, "nothing to do: the hosts have %s\n", describeUpgradeTarget(p))
	case p.Check:
		for _, h := range p.Hosts {
			fmt.Fprintf(out, "%s would change %s\n", h, strings.Join(slices.Sorted(maps.Keys(h.Before)), " "))
		}
		fmt.Fprintln(out, "the preflight check passed")
	case p.At >= len(p.Hosts):
		fmt.Fprintf(out, "the hosts have %s\n", describeUpgradeTarget(p))
		if len(p.Skip) > 0 {
			fmt.Fprintf(out, "skipped: %s\n", strings.Join(p.Skip, ", "))
		}
	}
	return nil
}

func upkeepCommand() *cobra.Command {
	return cli.Service(&cobra.Command{
		Use:   "upkeep",
		Short: "Run this host's pending package tasks",
		Long: `Configure apt for the supply, and run the upgrade task that the cluster has
assigned to this host. controld-upkeep.service runs this command automatically.`,
		Example: "  controld upkeep",
		Args:    cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			return upkeep.Agent{Place: upkeep.Place{Daemon: "controld"}, Log: journal.New(nil), Serves: func(ctx context.Context) error {
				return upkeep.WithDaemonSocket(peer.AdminSocket, func(socket string) error {
					s, err := peer.NewAdmin(socket).Status(ctx)
					if err == nil && !s.Ready {
						err = errors.New("it is waiting for " + s.Waiting)
					}
					return err
				})
			}}.Run(c.Context())
		},
	})
}
