package main

import (
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/cmd/internal/cli"
	"github.com/tripod-cluster/tripod/features/diagnostics/doctor"
	"github.com/tripod-cluster/tripod/features/membership/enroll"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

func doctorCommand(f *flags) *cobra.Command {
	var options doctor.Options
	c := cli.Reporting(&cobra.Command{
		Use:   "doctor",
		Short: "Check all hosts and probe the cluster",
		Long: `Check the daemons, disks, network links and clocks of all hosts. Probe the pod
network at its full MTU, DNS, a Service, the LoadBalancer addresses, image pulls,
volumes, admission webhooks and aggregated APIs. Print each problem with its fix,
and each skipped check with the reason.

Run this command on any peer. Without a quorum, it checks what it can reach.

Exit codes:
  0  no problem was found
  1  the command failed
  2  a problem needs attention
  4  controld is not running on this host`,
		Example: `  controld doctor
  controld doctor -o json

  # In a large cluster, include two nodes in the sample that runs the probes
  controld doctor --node host17,host342`,
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			if !cli.JSON(c) {
				fmt.Fprintln(c.ErrOrStderr(), "Checking the hosts and running the probes...")
			}
			report, err := hostapi.Call(c.Context(), admin, doctor.RunRoute, options)
			if errors.Is(err, peer.ErrNotRunning) {
				cause := notRunningError(f.load, func() string { return enroll.LastError(c.Context()) })
				return cli.Exit(cli.ExitNotRunning, errors.Join(cause, errors.New("to check the other hosts, run `controld doctor` on another peer")))
			}
			if err != nil {
				return err
			}
			if err := adminKubeconfigWarning(time.Now()); err != nil { // The daemon cannot read this file.
				report.AddFinding(health.CheckStatus, health.New(health.AdminKubeconfigExpiring, "", err.Error()))
			}
			if err := cli.Print(c, report, report.WriteText); err != nil {
				return err
			}
			if len(report.Findings) > 0 {
				return cli.Exit(cli.ExitDegraded, fmt.Errorf("the report lists %s", cli.Plural(len(report.Findings), "problem")))
			}
			return nil
		},
	})
	c.Flags().StringSliceVar(&options.Nodes, "node", nil, fmt.Sprintf("nodes to include among the %d that run the active probes (default: a random sample)", doctor.MaxProbedNodes))
	cli.CompleteFlag(c, "node", completeNodes)
	return c
}
