// Command tripod-pack makes what is carried to a site: keys, signed bundles, and packages of applications. It needs
// neither root nor a cluster.
package main

import (
	"context"
	"fmt"
	"os"
	"os/signal"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/tripod-cluster/tripod/internal/usage"
)

// version is set at link time.
var version = "dev"

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	context.AfterFunc(ctx, stop) // the second signal does not wait for anything to be cleaned up
	if err := root().ExecuteContext(ctx); err != nil {
		fmt.Fprintln(os.Stderr, "tripod-pack:", err)
		os.Exit(1)
	}
}

func root() *cobra.Command {
	c := &cobra.Command{Use: "tripod-pack", Short: "Make keys, signed bundles and packages of applications for Tripod", SilenceErrors: true, SilenceUsage: true}
	c.AddCommand(keyCommand(), bundleCommand(), applicationCommand(), &cobra.Command{
		Use: "version", Short: "Print the version", Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			_, err := fmt.Fprintln(c.OutOrStdout(), version)
			return err
		},
	})
	usage.Explain(c)
	return c
}
