package kubectlplugin

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"os"
	"os/signal"
	"strconv"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/cmd/internal/cli"
	"github.com/tripod-cluster/tripod/features/console/localserver"
	"github.com/tripod-cluster/tripod/features/diagnostics/inspectapi"
)

func consoleCommand(source apiSource) *cobra.Command {
	var port uint16
	c := cli.Exporting(&cobra.Command{
		Use:   "console [LINK]",
		Short: "Show the site in a browser",
		Long: "Serve a read-only console on this computer's loopback address, and print the address\n" +
			"to open. It runs until you press Ctrl-C. The printed address holds a token: share\n" +
			"the one in the browser's address bar instead. LINK is such an address from a\n" +
			"colleague.\n\n" +
			"The whole site needs the ClusterRole " + inspectapi.ViewerRole + ". Without it, you see\n" +
			"the namespaces in which you may list objects.",
		Example:           "  kubectl tripod console\n  kubectl tripod console --port 0 'http://127.0.0.1:8470/#view=hosts'",
		ValidArgsFunction: cli.Values(),
		Args:              cobra.MaximumNArgs(1),
		RunE: func(c *cobra.Command, args []string) (err error) {
			route := ""
			if len(args) == 1 {
				if route, err = localserver.RouteOf(args[0]); err != nil {
					return err
				}
			}
			return runConsole(c, source, int(port), route)
		},
	})
	c.Flags().Uint16Var(&port, "port", localserver.DefaultPort, "the port on 127.0.0.1; 0 chooses a free one")
	return c
}

func runConsole(c *cobra.Command, source apiSource, port int, route string) error {
	ctx, stop := signal.NotifyContext(c.Context(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	config, err := source.restConfig()
	if err != nil {
		return err
	}
	peers, err := localserver.NewPeers(config)
	if err != nil {
		return fmt.Errorf("load the kubeconfig: %w", err)
	}
	listener, err := new(net.ListenConfig).Listen(ctx, "tcp4", net.JoinHostPort("127.0.0.1", strconv.Itoa(port)))
	if err != nil {
		return fmt.Errorf("%w; if a console is running already, use that one, or else choose a free port with --port 0", err)
	}
	defer listener.Close()
	address, err := netip.ParseAddrPort(listener.Addr().String())
	if err != nil {
		return err
	}
	if err := peers.Connect(ctx); err != nil {
		return errors.New(health.Printable(err.Error()))
	}
	handler, err := localserver.New(peers, int(address.Port()))
	if err != nil {
		return err
	}
	if _, err := fmt.Fprintln(c.OutOrStdout(), handler.URL(route)); err != nil {
		return err
	}
	fmt.Fprintln(c.ErrOrStderr(), "Open this address in a browser, and keep it to yourself. Press Ctrl-C to stop the console.")
	server := &http.Server{Handler: handler, ReadHeaderTimeout: 10 * time.Second, IdleTimeout: time.Minute, MaxHeaderBytes: 64 << 10}
	defer context.AfterFunc(ctx, func() { _ = server.Close() })() // Serve reports what matters.
	if err := server.Serve(listener); !errors.Is(err, http.ErrServerClosed) {
		return err
	}
	return nil
}
