package main

import (
	"errors"
	"fmt"
	"io/fs"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/tripod-cluster/tripod/noded"
)

func whyCommand() *cobra.Command {
	c := &cobra.Command{
		Use:     "why",
		Short:   "Explain this node's network policy decisions",
		Example: "  noded why connection shop/web shop/db:5432",
	}
	c.AddCommand(&cobra.Command{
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
		Args: cobra.ExactArgs(2),
		RunE: func(cmd *cobra.Command, args []string) error {
			v, err := noded.AskConnection(cmd.Context(), args[0], args[1])
			switch {
			case errors.Is(err, fs.ErrPermission):
				return errors.New("only root may query noded: use sudo")
			case errors.Is(err, fs.ErrNotExist), errors.Is(err, syscall.ECONNREFUSED):
				return errors.New("noded is not running on this host: run `systemctl start noded`")
			case err != nil:
				return err
			}
			for _, w := range v.Why {
				fmt.Fprintln(cmd.OutOrStdout(), w)
			}
			if !v.Allowed {
				fmt.Fprintln(cmd.OutOrStdout(), "forbidden")
				return exitCode(1)
			}
			fmt.Fprintln(cmd.OutOrStdout(), "allowed")
			return nil
		},
	})
	return c
}
