package main

import (
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/tripod-cluster/tripod/controlplane/peer"
)

func apiNamesCommand() *cobra.Command {
	var output string
	c := &cobra.Command{
		Use:   "names",
		Short: "List the extra DNS names and addresses of the API certificate",
		Long: `List the DNS names and IP addresses that were added to the API certificate of all
peers, one per line. The built-in names and addresses are not listed.`,
		Example: "  controld certificates names",
		Args:    cobra.NoArgs,
		RunE:    func(c *cobra.Command, _ []string) error { return printAPINames(c, output) },
	}
	c.Flags().StringVarP(&output, "output", "o", "", "output format: json (default: text)")
	c.AddCommand(&cobra.Command{
		Use:   "add NAME...",
		Short: "Add DNS names or addresses to the API certificate",
		Long: `Add DNS names or IP addresses to the API certificate, and list the extra names.
All peers serve the new certificate within seconds, without a restart.`,
		Example: "  controld certificates names add api.example.com 192.0.2.50",
		Args:    cobra.MinimumNArgs(1),
		RunE: func(c *cobra.Command, names []string) error {
			return changeAPINames(c, peer.APINamesChange{Add: splitAtCommas(names)})
		},
	}, &cobra.Command{
		Use:   "remove NAME...",
		Short: "Remove extra DNS names or addresses from the API certificate",
		Long: `Remove extra DNS names or IP addresses from the API certificate, and list the
remaining ones. Clients that verify a removed name can no longer connect.`,
		Example: "  controld certificates names remove api.example.com",
		Args:    cobra.MinimumNArgs(1),
		RunE: func(c *cobra.Command, names []string) error {
			return changeAPINames(c, peer.APINamesChange{Remove: splitAtCommas(names)})
		},
	})
	return c
}

func splitAtCommas(args []string) []string { return strings.Split(strings.Join(args, ","), ",") }

func changeAPINames(c *cobra.Command, change peer.APINamesChange) error {
	if err := peer.NewAdmin(peer.AdminSocket).ChangeAPINames(c.Context(), change); err != nil {
		return err
	}
	return printAPINames(c, "")
}

func printAPINames(c *cobra.Command, output string) error {
	all, err := peer.NewAdmin(peer.AdminSocket).Certificates(c.Context())
	if err != nil {
		return err
	}
	return printer(c, output, append([]string{}, all.APINames...), func(w io.Writer) error {
		if len(all.APINames) == 0 {
			_, err := fmt.Fprintln(c.ErrOrStderr(), "The API certificate has no extra names.")
			return err
		}
		_, err := fmt.Fprintln(w, strings.Join(all.APINames, "\n"))
		return err
	})
}
