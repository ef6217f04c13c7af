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

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/api/siteconfig"
	"github.com/tripod-cluster/tripod/cmd/internal/cli"
	"github.com/tripod-cluster/tripod/internal/host/journal"
)

// version is set at link time.
var version = "dev"

// admin is the client of this host's daemon. Tests replace it.
var admin = peer.NewAdmin(peer.AdminSocket)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	if err := root().ExecuteContext(ctx); err != nil {
		journal.Fail("controld", err)
		os.Exit(exitCode(err))
	}
}

// cancelOnHangup lets a command clean up when its terminal closes. Under nohup, the command continues.
func cancelOnHangup(ctx context.Context) (context.Context, context.CancelFunc) {
	if signal.Ignored(syscall.SIGHUP) {
		return context.WithCancel(ctx)
	}
	return signal.NotifyContext(ctx, syscall.SIGHUP)
}

// flags that every command takes.
type flags struct{ config string }

func (f *flags) load() (peer.Config, error) {
	effective, err := f.loadEffective()
	return effective.Config, err
}

// loadEffective combines the file with this peer's copy of the site's settings.
func (f *flags) loadEffective() (siteconfig.Effective, error) {
	cfg, err := siteconfig.Load(f.config)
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
	}
	c.PersistentFlags().StringVar(&f.config, "config", peer.DefaultConfigPath, "configuration file")
	addVersionFlag(c)
	views := inspectProgram(f)
	cli.AddGroup(c, "Set up", preflightCommand(f), initCommand(f), joinCommand(f), tokenCommand(), configCommand(f), resetCommand(f))
	cli.AddGroup(c, "Inspect", views.StatusCommand(), views.WhyCommand(), views.WhatifCommand(), doctorCommand(f), views.ReportCommand(), supportBundleCommand(f))
	cli.AddGroup(c, "Operate", memberCommand(), nodeCommand(), upgradeCommand(), notifyCommand(), networksCommand(), dnsCommand(), storageCommand(), volumeCommand(), readdressCommand(), fencingCommand(), poweroffCommand())
	cli.AddGroup(c, "Run applications", supplyCommand(f), applicationsCommand(f), importCommand(), schedulerCommand())
	cli.AddGroup(c, "Secure", kubeconfigCommand(f), loginCommand(), certificatesCommand(), encryptionCommand(), hardenCommand(), auditCommand())
	cli.AddGroup(c, "Back up and recover", backupCommand(f), snapshotCommand(f), recoveryKeyCommand(), recoverCommand(f), followCommand(f))
	c.AddCommand(runCommand(f), reloadCommand(), upkeepCommand(), packageFieldsCommand(), timeSyncCommand(), readdressFilesCommand(f), restoreHintCommand())
	c.AddCommand(cli.VersionCommand("controld", version, version), cli.ManPageCommand("controld", 8))
	cli.Finish(c)
	return c
}

func exitCode(err error) int {
	if errors.Is(err, peer.ErrNotRunning) {
		return cli.ExitNotRunning
	}
	return cli.ExitCode(err)
}
