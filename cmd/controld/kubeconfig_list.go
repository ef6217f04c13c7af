package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/tripod-cluster/tripod/api/auth/credentials"
	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/cmd/internal/cli"
	"github.com/tripod-cluster/tripod/features/security/securityapi"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

func listCredentials(ctx context.Context) ([]securityapi.Credential, error) {
	return hostapi.Call(ctx, admin, securityapi.CredentialsRoute, hostapi.None{})
}

// listUserCredentials returns the certificates that give a user access.
func listUserCredentials(ctx context.Context) ([]securityapi.Credential, error) {
	all, err := listCredentials(ctx)
	return slices.DeleteFunc(all, func(c securityapi.Credential) bool {
		return c.State != securityapi.CredentialValid || credentials.IsNode(c.User)
	}), err
}

func kubeconfigListCommand() *cobra.Command {
	var all bool
	c := cli.Reporting(&cobra.Command{
		Use:   "list",
		Short: "List the users who have a valid certificate",
		Long: `List the valid client certificates of users. SOURCE is command, csr or login.
It is "seen" for a certificate that was recorded only when it was used, such as
one from an earlier release or a peer's own kubeconfig. Such a certificate is
missing until then. Tokens, as of OIDC and ServiceAccounts, are not listed.`,
		Example: "  controld kubeconfig list",
		Args:    cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			list := listUserCredentials
			if all {
				list = listCredentials
			}
			found, err := list(c.Context())
			if err != nil {
				return err
			}
			return cli.Print(c, found, func(w io.Writer) error {
				if err := printCredentials(w, found); err != nil {
					return err
				}
				c.PrintErrln("A certificate from an earlier release is listed only once it has been used.")
				return nil
			})
		},
	})
	c.Flags().BoolVar(&all, "all", false, "also list the certificates of nodes, and those that are revoked or from a retired CA")
	return c
}

func printCredentials(w io.Writer, list []securityapi.Credential) error {
	const minute = "2006-01-02 15:04"
	table := cli.NewTable(w, "USER", "GROUPS", "SOURCE", "RECORDED", "EXPIRES", "STATE")
	for _, c := range list { // The author of a CSR chooses the names.
		fmt.Fprintf(table, "%s\t%s\t%s\t%s\t%s\t%s\n", health.Printable(c.User), cmp.Or(health.Printable(strings.Join(c.Groups, ",")), "-"),
			c.Source, c.Recorded.Local().Format(minute), c.Expires.Local().Format(minute), c.State)
	}
	return table.Flush()
}
