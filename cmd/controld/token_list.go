package main

import (
	"cmp"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/cmd/internal/cli"
	"github.com/tripod-cluster/tripod/features/membership/membershipapi"
)

func tokenListCommand() *cobra.Command {
	c := cli.Reporting(&cobra.Command{
		Use:     "list",
		Short:   "List the valid join tokens",
		Long:    `List the join tokens that are neither expired nor revoked, without their secrets.`,
		Example: `  controld token list`,
		Args:    cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			tokens, err := membershipapi.NewClient(admin).Tokens(c.Context())
			if err != nil {
				return err
			}
			return cli.Print(c, tokens, func(w io.Writer) error { return printTokens(w, tokens) })
		},
	})
	return c
}

func printTokens(w io.Writer, tokens []membershipapi.TokenInfo) error {
	table := cli.NewTable(w, "ID", "ROLE", "USES LEFT", "EXPIRES", "NODE")
	for _, token := range tokens {
		uses, expires := "unlimited", "never"
		if token.Used {
			uses = "0"
		} else if token.SingleUse {
			uses = "1"
		}
		if !token.Expires.IsZero() {
			expires = token.Expires.Local().Format("2006-01-02 15:04")
		}
		fmt.Fprintf(table, "%s\t%s\t%s\t%s\t%s\n", token.ID, token.Role, uses, expires, cmp.Or(health.Printable(token.NodeName), "-"))
	}
	return table.Flush()
}
