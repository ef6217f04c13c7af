package main

import (
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	utilfeature "k8s.io/apiserver/pkg/util/feature"
	cliflag "k8s.io/component-base/cli/flag"
	"k8s.io/component-base/featuregate"

	"github.com/tripod-cluster/tripod/cmd/internal/cli"
	"github.com/tripod-cluster/tripod/internal/host/journal"
	"github.com/tripod-cluster/tripod/scheduling/plugin"
	"github.com/tripod-cluster/tripod/scheduling/profile"
	"github.com/tripod-cluster/tripod/scheduling/standalone"
)

func schedulerCommand() *cobra.Command {
	var kubeconfig, file, metrics string
	var gateFlags map[string]bool
	c := cli.Changing(&cobra.Command{
		Use:   "scheduler",
		Short: "Run an additional scheduler",
		Long: `Run a standalone scheduler for the pods whose schedulerName matches a profile in
the scheduler configuration. Instances with the same leaderElection.resourceName
elect a leader through a Lease.`,
		Example: "  controld scheduler --scheduler-config batch.yaml --kubeconfig scheduler.kubeconfig",
		Args:    cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			gates, err := schedulerGates(gateFlags)
			if err != nil {
				return err
			}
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
			return standalone.Run(c.Context(), standalone.Options{Kubeconfig: kubeconfig, Profiles: cfg.WithGates(gates), MetricsAddress: metrics, Log: journal.New(slog.LevelInfo)})
		},
	})
	c.Flags().StringVar(&kubeconfig, "kubeconfig", "", "kubeconfig file (default: clientConnection.kubeconfig of the scheduler configuration)")
	c.Flags().StringVar(&file, "scheduler-config", "", "KubeSchedulerConfiguration file")
	c.Flags().StringVar(&metrics, "metrics-address", "", "ADDRESS:PORT on which to serve /metrics and pprof profiles, without authentication (default: disabled)")
	c.Flags().Var(cliflag.NewMapStringBool(&gateFlags), "feature-gates", "feature gates that change scheduling, as NAME=true,NAME=false; an unknown name fails with the list of these gates")
	if err := c.MarkFlagRequired("scheduler-config"); err != nil {
		panic(err) // the flag is defined above
	}
	return c
}

// schedulerGates applies --feature-gates to the defaults of this Kubernetes version.
func schedulerGates(flags map[string]bool) (plugin.Gates, error) {
	var known []string
	gates := plugin.ReadGates(func(name featuregate.Feature) bool {
		known = append(known, string(name))
		if enabled, isSet := flags[string(name)]; isSet {
			return enabled
		}
		return utilfeature.DefaultFeatureGate.Enabled(name)
	})
	for _, name := range slices.Sorted(maps.Keys(flags)) {
		if !slices.Contains(known, name) {
			return plugin.Gates{}, fmt.Errorf("--feature-gates: the scheduler has no gate %q; use one of %s", name, strings.Join(known, ", "))
		}
	}
	return gates, nil
}
