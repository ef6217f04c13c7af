package main

import (
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/spf13/cobra"

	"github.com/tripod-cluster/tripod/controlplane/enroll"
	"github.com/tripod-cluster/tripod/controlplane/peer"
	"github.com/tripod-cluster/tripod/internal/diagnostics/doctor"
	"github.com/tripod-cluster/tripod/internal/diagnostics/health"
)

func doctorCommand(f *flags) *cobra.Command {
	var output string
	var options doctor.Options
	c := &cobra.Command{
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
			if output != "" && output != "json" {
				return fmt.Errorf("-o %s is not known (known: json)", output)
			}
			if output == "" {
				fmt.Fprintln(c.ErrOrStderr(), "Checking the hosts and running the probes...")
			}
			var report doctor.Report
			err := peer.NewAdmin(peer.AdminSocket).Call(c.Context(), http.MethodPost, doctor.AdminPath, options, &report)
			if errors.Is(err, peer.ErrNotRunning) {
				cause := notRunningError(f.load, func() string { return enroll.LastError(c.Context()) })
				return codeError{errors.Join(cause, errors.New("to check the other hosts, run `controld doctor` on another peer")), exitNotRunning}
			}
			if err != nil {
				return err
			}
			if err := adminKubeconfigWarning(time.Now()); err != nil { // The daemon cannot read this file.
				report.AddFinding(health.CheckStatus, health.New(health.AdminKubeconfigExpiring, "", err.Error()))
			}
			if err := printer(c, output, report, report.WriteText); err != nil {
				return err
			}
			if len(report.Findings) > 0 {
				return codeError{fmt.Errorf("the report lists %s", plural(len(report.Findings), "problem")), exitDegraded}
			}
			return nil
		},
	}
	c.Flags().StringSliceVar(&options.Nodes, "node", nil, fmt.Sprintf("nodes to include among the %d that run the active probes (default: a random sample)", doctor.MaxProbedNodes))
	c.Flags().StringVarP(&output, "output", "o", "", "output format: json (default: text)")
	return c
}
