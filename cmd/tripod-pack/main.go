// Command tripod-pack builds signing keys, signed bundles and application packages for air-gapped clusters. It needs
// neither root nor a cluster.
package main

import (
	"context"
	"fmt"
	"os"
	"os/signal"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/tripod-cluster/tripod/cmd/internal/cli"
)

// version is set at link time.
var version = "dev"

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	context.AfterFunc(ctx, stop) // a second signal exits immediately, without cleanup
	if err := root().ExecuteContext(ctx); err != nil {
		fmt.Fprintln(os.Stderr, "tripod-pack:", err)
		os.Exit(1)
	}
}

func root() *cobra.Command {
	c := &cobra.Command{
		Use:   "tripod-pack",
		Short: "Build signed bundles and application packages",
		Long: `tripod-pack builds signing keys, application packages and signed bundles for
air-gapped Tripod clusters. It needs neither root nor a cluster.`,
		Example: `  tripod-pack key site.key
  tripod-pack application --name shop --version 1.0 --image web.tar shop.yaml
  tripod-pack bundle --key site.key -o site.tar shop_1.0_all.deb`,
		Version: version,
	}
	c.SetVersionTemplate("{{.Version}}\n")
	cli.AddGroup(c, "Build", keyCommand(), bundleCommand(), reduceCommand(), applicationCommand())
	c.AddCommand(cli.VersionCommand("tripod-pack", version, version), cli.ManPageCommand("tripod-pack", 1))
	cli.Finish(c)
	return c
}
