// Command noded is Tripod's node agent: it runs the pods of one host with
// containerd, makes the pod network and programs the Service rules. See noded(8).
package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"syscall"

	"github.com/spf13/cobra"
	"k8s.io/component-base/version"

	"github.com/tripod-cluster/tripod/cmd/internal/cli"
	"github.com/tripod-cluster/tripod/features/backup/transfer"
	"github.com/tripod-cluster/tripod/features/disks/capture"
	"github.com/tripod-cluster/tripod/internal/host/journal"
	"github.com/tripod-cluster/tripod/nodeagent/config"
)

// exitCode is an error that only sets the exit status: what it means is printed already.
type exitCode int

func (e exitCode) Error() string { return fmt.Sprintf("exit status %d", int(e)) }

func main() {
	capture.RunFreezeProcessIfRequested()
	transfer.RunIfRequested()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	err := command().ExecuteContext(ctx)
	var code exitCode
	switch {
	case err == nil:
	case errors.As(err, &code):
		os.Exit(int(code))
	default:
		journal.Fail("noded", err)
		os.Exit(1)
	}
}

func command() *cobra.Command {
	root := &cobra.Command{
		Use:   "noded",
		Short: "Run and manage a Tripod node",
		Long: "noded runs this host's pods through containerd. It does the work of kubelet,\n" +
			"kube-proxy, the CNI plugin and cluster DNS.\n\n" +
			"Join a cluster with `noded join`, and check the node with `noded status`.",
		Example: "  noded status",
	}
	root.Version = versionLine()
	root.SetVersionTemplate("{{.Version}}\n")
	root.Flags().Bool("version", false, "print the version")
	path := root.PersistentFlags().String("config", config.Path, "configuration file")
	// The file at the default path may be missing: every key has a default.
	load := func() (config.Config, error) { return config.Load(*path, *path == config.Path) }
	cli.AddGroup(root, "Set up", preflightCommand(load), joinCommand(load), configCommand(load), resetCommand(load))
	cli.AddGroup(root, "Inspect and repair", statusCommand(load), whyCommand(), fencingCommand(load))
	root.AddCommand(runCommand(load), standbyCommand(), upkeepCommand())
	root.AddCommand(cli.VersionCommand("noded", version.Get().GitVersion, versionLine()), cli.ManPageCommand("noded", 8))
	cli.Finish(root)
	return root
}

func versionLine() string {
	v := version.Get()
	return fmt.Sprintf("noded %s (%s, %s)", v.GitVersion, v.GoVersion, v.Platform)
}
