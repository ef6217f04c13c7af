package main

import (
	"fmt"
	"log/slog"

	"github.com/spf13/cobra"

	"github.com/tripod-cluster/tripod/cmd/internal/cli"
	"github.com/tripod-cluster/tripod/internal/host/journal"
	"github.com/tripod-cluster/tripod/scheduling/profile"
	"github.com/tripod-cluster/tripod/scheduling/standalone"
)

func schedulerCommand() *cobra.Command {
	var kubeconfig, file, metrics string
	c := cli.Changing(&cobra.Command{
		Use:   "scheduler",
		Short: "Run an additional scheduler",
		Long: `Run a standalone scheduler for the pods whose schedulerName matches a profile in
the scheduler configuration. Instances with the same leaderElection.resourceName
elect a leader through a Lease.`,
		Example: "  controld scheduler --scheduler-config batch.yaml --kubeconfig scheduler.kubeconfig",
		Args:    cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			cfg, err := profile.LoadFile(file)
			if err != nil {
				return err
			}
			if kubeconfig == "" {
				kubeconfig = cfg.Source.ClientConnection.Kubeconfig
			}
			if kubeconfig == "" {
				return fmt.Errorf("--kubeconfig is required where clientConnection.kubeconfig is not set in %s", file)
			}
			return standalone.Run(c.Context(), standalone.Options{Kubeconfig: kubeconfig, Profiles: cfg, MetricsAddress: metrics, Log: journal.New(slog.LevelInfo)})
		},
	})
	c.Flags().StringVar(&kubeconfig, "kubeconfig", "", "kubeconfig file (default: clientConnection.kubeconfig of the scheduler configuration)")
	c.Flags().StringVar(&file, "scheduler-config", "", "KubeSchedulerConfiguration file")
	c.Flags().StringVar(&metrics, "metrics-address", "", "ADDRESS:PORT on which to serve /metrics and pprof profiles, without authentication (default: disabled)")
	if err := c.MarkFlagRequired("scheduler-config"); err != nil {
		panic(err) // the flag is defined above
	}
	return c
}
