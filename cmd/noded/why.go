package main

import (
	"errors"
	"io/fs"
	"strings"

	"github.com/spf13/cobra"

	"github.com/tripod-cluster/tripod/cmd/internal/cli"
	"github.com/tripod-cluster/tripod/cmd/noded/daemon"
)

func whyCommand() *cobra.Command {
	c := &cobra.Command{
		Use:     "why",
		Short:   "Explain this node's network policy decisions",
		Example: "  noded why connection shop/web shop/db:5432",
	}
	c.AddCommand(cli.Reporting(&cobra.Command{
		Use:   "connection FROM TO:PORT[/PROTOCOL]",
		Short: "Show which network policy allows or denies a connection",
		Long: `Show which network policy rule allows or denies a connection to or from a pod on
this node. FROM and TO are IP addresses, or pods on this node as NAMESPACE/NAME.
PROTOCOL is tcp (the default), udp or sctp. A connection between dual-stack pods
counts as allowed only if both IP families allow it.

The exit code is 0 if the connection is allowed, and 1 if it is denied.`,
		Example: `  noded why connection shop/web shop/db:5432
  noded why connection 10.244.3.7 shop/dns:53/udp
  noded why connection shop/web [fd00:244:3::7]:443`,
		ValidArgsFunction: cli.Values(),
		Args:              cobra.ExactArgs(2),
		RunE: func(cmd *cobra.Command, args []string) error {
			v, err := daemon.AskConnection(cmd.Context(), args[0], args[1])
			switch {
			case errors.Is(err, fs.ErrPermission):
				return errors.New("only root may query noded: use sudo")
			case daemon.IsNotRunning(err):
				return errors.New("noded is not running on this host: run `systemctl start noded`")
			case err != nil:
				return err
			}
			verdict := "forbidden"
			if v.Allowed {
				verdict = "allowed"
			}
			if err := cli.Print(cmd, v, cli.Text("%s\n", strings.Join(append(v.Why, verdict), "\n"))); err != nil || v.Allowed {
				return err
			}
			return exitCode(1)
		},
	}))
	return c
}
