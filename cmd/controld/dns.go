package main

import (
	"context"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/tripod-cluster/tripod/api/sitedns"
	"github.com/tripod-cluster/tripod/cmd/internal/cli"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

func dnsCommand() *cobra.Command {
	c := cli.Reporting(&cobra.Command{
		Use:   "dns",
		Short: "Show the upstream servers, stub domains and host entries",
		Long: `Show how cluster DNS resolves names outside the cluster, and which nodes do not
use these settings. Changes reach all nodes within seconds, without a restart.

The exit code is 2 if a Ready node did not answer.`,
		Example: "  controld dns",
		Args:    cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			status, err := hostapi.Call(c.Context(), admin, sitedns.StatusRoute, hostapi.None{})
			if err != nil {
				return err
			}
			if err := cli.Print(c, status, func(w io.Writer) error { return printDNS(w, status) }); err != nil {
				return err
			}
			if len(status.Unanswered) > 0 {
				return cli.Exit(cli.ExitDegraded, fmt.Errorf("the settings are unknown on %d of the nodes: see `controld status`", len(status.Unanswered)))
			}
			return nil
		},
	})
	cli.AddExplicitForm(c, "status", "  controld dns status -o json")
	c.AddCommand(dnsUpstreamCommand(), dnsStubCommand(), dnsHostCommand())
	return c
}

func dnsUpstreamCommand() *cobra.Command {
	c := &cobra.Command{Use: "upstream", Short: "Manage the upstream DNS servers", Example: "  controld dns upstream set 192.0.2.53 192.0.2.54"}
	c.AddCommand(cli.Changing(&cobra.Command{
		Use:   "set SERVER...",
		Short: "Set the DNS servers for names outside the cluster",
		Long: `Set the servers that cluster DNS uses instead of each host's name servers. A
server is an IP address with an optional port. The list replaces the previous one.`,
		Example:           c.Example,
		ValidArgsFunction: cli.Values(),
		Args:              cobra.MinimumNArgs(1),
		RunE: func(c *cobra.Command, servers []string) error {
			return setDNS(c, sitedns.Settings{Upstreams: splitAtCommas(servers)})
		},
	}), cli.Disruptive(&cobra.Command{
		Use:     "remove",
		Short:   "Remove the upstream servers, and use those of the hosts",
		Example: "  controld dns upstream remove",
		Args:    cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			return removeDNS(c, sitedns.Change{RemoveUpstreams: true}, "Each node will forward queries to its host's name servers.")
		},
	}))
	return c
}

func dnsStubCommand() *cobra.Command {
	c := &cobra.Command{Use: "stub", Short: "Manage the domains that have their own DNS servers", Example: "  controld dns stub set corp.example.com 198.51.100.53"}
	c.AddCommand(cli.Changing(&cobra.Command{
		Use:   "set DOMAIN SERVER...",
		Short: "Set the DNS servers of a domain or reverse zone",
		Long: `Forward the queries for a domain and all names below it to these servers. A server
is an IP address with an optional port. The list replaces the previous one.`,
		Example:           c.Example + "\n  controld dns stub set 100.51.198.in-addr.arpa 198.51.100.53:5353",
		ValidArgsFunction: cli.Values(),
		Args:              cobra.MinimumNArgs(2),
		RunE: func(c *cobra.Command, args []string) error {
			return setDNS(c, sitedns.Settings{Stubs: map[string][]string{args[0]: splitAtCommas(args[1:])}})
		},
	}), cli.Disruptive(&cobra.Command{
		Use:               "remove DOMAIN...",
		Short:             "Remove stub domains",
		Example:           "  controld dns stub remove corp.example.com",
		ValidArgsFunction: completeDNSNames(func(s sitedns.Settings) map[string][]string { return s.Stubs }),
		Args:              cobra.MinimumNArgs(1),
		RunE: func(c *cobra.Command, domains []string) error {
			return removeDNS(c, sitedns.Change{RemoveStubs: splitAtCommas(domains)}, "Pods may no longer resolve names in "+strings.Join(domains, " or ")+".")
		},
	}))
	return c
}

func dnsHostCommand() *cobra.Command {
	c := &cobra.Command{Use: "host", Short: "Manage the static host entries", Example: "  controld dns host set nas.example.com 192.0.2.7"}
	c.AddCommand(cli.Changing(&cobra.Command{
		Use:   "set NAME ADDRESS...",
		Short: "Set the IP addresses of a name",
		Long: `Make cluster DNS answer a name with these addresses, and their reverse lookups
with the name. The list replaces the previous one.`,
		Example:           c.Example,
		ValidArgsFunction: cli.Values(),
		Args:              cobra.MinimumNArgs(2),
		RunE: func(c *cobra.Command, args []string) error {
			return setDNS(c, sitedns.Settings{Hosts: map[string][]string{args[0]: splitAtCommas(args[1:])}})
		},
	}), cli.Disruptive(&cobra.Command{
		Use:               "remove NAME...",
		Short:             "Remove static host entries",
		Example:           "  controld dns host remove nas.example.com",
		ValidArgsFunction: completeDNSNames(func(s sitedns.Settings) map[string][]string { return s.Hosts }),
		Args:              cobra.MinimumNArgs(1),
		RunE: func(c *cobra.Command, names []string) error {
			return removeDNS(c, sitedns.Change{RemoveHosts: splitAtCommas(names)}, "Pods may no longer resolve "+strings.Join(names, " or ")+".")
		},
	}))
	return c
}

func completeDNSNames(entries func(sitedns.Settings) map[string][]string) cobra.CompletionFunc {
	return cli.Names(func(ctx context.Context) ([]string, error) {
		settings, err := hostapi.Call(ctx, admin, sitedns.SettingsRoute, hostapi.None{})
		return slices.Sorted(maps.Keys(entries(settings))), err
	}, func(name string) string { return name })
}

func setDNS(c *cobra.Command, settings sitedns.Settings) error {
	warnings, err := hostapi.Call(c.Context(), admin, sitedns.ChangeRoute, sitedns.Change{Set: settings})
	if err != nil {
		return err
	}
	printDNSChange(c, warnings)
	return nil
}

func removeDNS(c *cobra.Command, change sitedns.Change, effects string) error {
	var warnings []string
	sent, err := confirmAndSend(c, cli.Plan{Effects: effects}, func(ctx context.Context) (err error) {
		warnings, err = hostapi.Call(ctx, admin, sitedns.ChangeRoute, change)
		return err
	})
	if sent {
		printDNSChange(c, warnings)
	}
	return err
}

func printDNSChange(c *cobra.Command, warnings []string) {
	fmt.Fprintln(c.OutOrStdout(), "Changed the DNS settings.")
	for _, warning := range warnings {
		fmt.Fprintln(c.ErrOrStderr(), "warning:", warning)
	}
}

func printDNS(w io.Writer, s sitedns.Status) error {
	t := cli.NewTable(w)
	upstreams := "each host's name servers"
	if len(s.Upstreams) > 0 {
		upstreams = strings.Join(s.Upstreams, ",")
	}
	fmt.Fprintf(t, "KIND\tNAME\tADDRESSES\nupstream\t.\t%s\n", upstreams)
	printEntries := func(kind string, entries map[string][]string) {
		for _, name := range slices.Sorted(maps.Keys(entries)) {
			fmt.Fprintf(t, "%s\t%s\t%s\n", kind, name, strings.Join(entries[name], ","))
		}
	}
	printEntries("stub", s.Stubs)
	printEntries("host", s.Hosts)
	for _, node := range slices.Sorted(maps.Keys(s.NotApplied)) {
		fmt.Fprintf(t, "warning: node %s %s\n", node, s.NotApplied[node])
	}
	return t.Flush()
}
