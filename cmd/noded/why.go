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
	c := &cobra.Command{Use: "why", Short: "Says why something of this node is as it is"}
	c.AddCommand(&cobra.Command{
		Use:   "connection FROM TO:PORT[/PROTOCOL]",
		Short: "Says which network policy allows or forbids a connection; exit status 0 allowed, 1 forbidden",
		Long: `Says which network policy, and which rule of it, allows or forbids a connection
of this node's pods. FROM and TO are pods of this node as NAMESPACE/NAME, or
addresses. The protocol is tcp unless udp or sctp is given. Pods with both IP
families are judged in each, and allowed if both are.`,
		Example: "  noded why connection shop/web shop/db:5432\n  noded why connection 10.244.3.7 shop/dns:53/udp\n  noded why connection shop/web [fd00:244:3::7]:443",
		Args:    cobra.ExactArgs(2),
		RunE: func(cmd *cobra.Command, args []string) error {
			v, err := noded.AskConnection(cmd.Context(), args[0], args[1])
			switch {
			case errors.Is(err, fs.ErrPermission):
				return errors.New("only root may ask noded: use sudo")
			case errors.Is(err, fs.ErrNotExist), errors.Is(err, syscall.ECONNREFUSED):
				return errors.New("noded does not run on this host: `systemctl start noded`")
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
