package main

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/cmd/internal/cli"
	"github.com/tripod-cluster/tripod/features/login/loginapi"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

func loginCommand() *cobra.Command {
	return cli.Reporting(&cobra.Command{
		Use:   "login [NAME]",
		Short: "Test the LDAP directory, and print the command to log in",
		Long: `Test each server of the setting ldap from this peer, and print the command with
which people log in for the first time. That command holds no secret. With a
NAME, also show the user and the groups that this person would get.

The exit code is 2 if a server cannot be used.`,
		Example:           "  controld login\n  controld login ann",
		ValidArgsFunction: cli.Values(),
		Args:              cobra.MaximumNArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			check, err := hostapi.Call(c.Context(), admin, loginapi.CheckRoute, loginapi.CheckQuery{Name: strings.Join(args, "")})
			if err != nil {
				return err
			}
			if err := cli.Print(c, check, func(w io.Writer) error { return printLoginCheck(w, check) }); err != nil {
				return err
			}
			if slices.ContainsFunc(check.Directories, func(d loginapi.DirectoryStatus) bool { return d.Error != "" }) {
				return cli.Exit(cli.ExitDegraded, errors.New("a server of the directory cannot be used: correct it, or the setting ldap"))
			}
			return nil
		},
	})
}

func printLoginCheck(w io.Writer, check loginapi.Check) error {
	for _, d := range check.Directories {
		fmt.Fprintf(w, "%s: %s\n", d.URL, cmp.Or(health.Printable(d.Error), "works"))
	}
	if check.User != "" {
		fmt.Fprintf(w, "\nUser:   %s\nGroups: %s\n", check.User, cmp.Or(strings.Join(check.Groups, ", "), "none"))
	}
	server := check.Server
	if strings.HasPrefix(server, "[") { // A shell would take the brackets for a pattern.
		server = "'" + server + "'"
	}
	_, err := fmt.Fprintf(w, "\nPeople log in with:\n  kubectl tripod login --server %s --ca-hash %s\n", server, check.CAHash)
	return err
}
