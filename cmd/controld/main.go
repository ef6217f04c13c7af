// Command controld is one peer of a Tripod control plane: API server, store,
// scheduler and controllers in one process, and the operator's commands for it.
package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/signal"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/tripod-cluster/tripod/controlplane/peer"
	"github.com/tripod-cluster/tripod/internal/cliargs"
	"github.com/tripod-cluster/tripod/internal/host/journal"
)

// version is set at link time.
var version = "dev"

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	if err := root().ExecuteContext(ctx); err != nil {
		journal.Fail("controld", err)
		os.Exit(exitCode(err))
	}
}

// flags that every command takes.
type flags struct{ config string }

func (f *flags) load() (peer.Config, error) {
	cfg, err := peer.LoadConfig(f.config)
	if errors.Is(err, fs.ErrPermission) && os.Geteuid() != 0 {
		return cfg, fmt.Errorf("%w: run this as root", err)
	}
	return cfg, err
}

func root() *cobra.Command {
	f := &flags{}
	c := &cobra.Command{
		Use:   "controld",
		Short: "Run and manage a Tripod control-plane peer",
		Long: "controld runs the Kubernetes API server, store, scheduler and controllers in one\n" +
			"process. A host that runs it is a control-plane node, called a peer.\n\n" +
			"Create a cluster with `controld init`, add peers with `controld join`, and check\n" +
			"the cluster with `controld status`.",
		Example: `  controld init --vip 192.0.2.10
  controld status`,
		SilenceErrors: true,
		SilenceUsage:  true,
	}
	c.PersistentFlags().StringVar(&f.config, "config", peer.DefaultConfigPath, "configuration file")
	addVersionFlag(c)
	c.AddCommand(preflightCommand(f), initCommand(f), joinCommand(f), tokenCommand(), kubeconfigCommand(f), certificatesCommand(), encryptionCommand(), statusCommand(f), whyCommand(), doctorCommand(f), reportCommand(f), whatifCommand(), auditCommand(), supportBundleCommand(f), memberCommand(), nodeCommand(), poweroffCommand(), networksCommand(), readdressCommand(), readdressFilesCommand(f), hardenCommand(), fencingCommand(), supplyCommand(), upgradeCommand(), applicationsCommand(f), upkeepCommand(), timeSyncCommand(), snapshotCommand(f), recoverCommand(f), followCommand(f), recoveryKeyCommand(), resetCommand(f), configCommand(f), runCommand(f), schedulerCommand(), versionCommand())
	cliargs.Explain(c)
	return c
}

func versionCommand() *cobra.Command {
	return &cobra.Command{
		Use:     "version",
		Short:   "Print the version",
		Example: "  controld version",
		Args:    cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			_, err := fmt.Fprintln(c.OutOrStdout(), version)
			return err
		},
	}
}
