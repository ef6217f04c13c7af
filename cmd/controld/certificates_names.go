package main

import (
	"context"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/tripod-cluster/tripod/cmd/internal/cli"
	"github.com/tripod-cluster/tripod/features/security/securityapi"
)

func apiNamesCommand() *cobra.Command {
	c := cli.Reporting(&cobra.Command{
		Use:   "names",
		Short: "List the extra DNS names and addresses of the API certificate",
		Long: `List the DNS names and IP addresses that were added to the API certificate of all
peers, one per line. The built-in names and addresses are not listed.`,
		Example: "  controld certificates names",
		Args:    cobra.NoArgs,
		RunE:    func(c *cobra.Command, _ []string) error { return printAPINames(c) },
	})
	c.AddCommand(cli.Changing(&cobra.Command{
		Use:   "add NAME...",
		Short: "Add DNS names or addresses to the API certificate",
		Long: `Add DNS names or IP addresses to the API certificate, and list the extra names.
All peers serve the new certificate within seconds, without a restart.`,
		Example:           "  controld certificates names add api.example.com 192.0.2.50",
		ValidArgsFunction: cli.Values(),
		Args:              cobra.MinimumNArgs(1),
		RunE: func(c *cobra.Command, names []string) error {
			if err := securityapi.NewClient(admin).ChangeAPINames(c.Context(), securityapi.APINamesChange{Add: splitAtCommas(names)}); err != nil {
				return err
			}
			return printAPINames(c)
		},
	}), cli.Disruptive(&cobra.Command{
		Use:   "remove NAME...",
		Short: "Remove extra DNS names or addresses from the API certificate",
		Long: `Remove extra DNS names or IP addresses from the API certificate, and list the
remaining ones. Clients that verify a removed name can no longer connect.`,
		Example:           "  controld certificates names remove api.example.com",
		ValidArgsFunction: completeAPINames,
		Args:              cobra.MinimumNArgs(1),
		RunE: func(c *cobra.Command, names []string) error {
			change := securityapi.APINamesChange{Remove: splitAtCommas(names)}
			plan := cli.Plan{Effects: "Clients will no longer be able to connect to the API as " + strings.Join(change.Remove, " or ") + "."}
			if sent, err := confirmAndSend(c, plan, func(ctx context.Context) error { return securityapi.NewClient(admin).ChangeAPINames(ctx, change) }); !sent {
				return err
			}
			return printAPINames(c)
		},
	}))
	return c
}

func splitAtCommas(args []string) []string { return strings.Split(strings.Join(args, ","), ",") }

func printAPINames(c *cobra.Command) error {
	all, err := securityapi.NewClient(admin).Certificates(c.Context())
	if err != nil {
		return err
	}
	return cli.Print(c, append([]string{}, all.APINames...), func(w io.Writer) error {
		if len(all.APINames) == 0 {
			_, err := fmt.Fprintln(c.ErrOrStderr(), "The API certificate has no extra names.")
			return err
		}
		_, err := fmt.Fprintln(w, strings.Join(all.APINames, "\n"))
		return err
	})
}
