package main

import (
	"context"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/tripod-cluster/tripod/api/networks"
	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/cmd/internal/cli"
	"github.com/tripod-cluster/tripod/features/networks/networksapi"
)

func networksCommand() *cobra.Command {
	c := cli.Reporting(&cobra.Command{
		Use:   "networks",
		Short: "Show the pod and Service CIDRs",
		Long: `Show the cluster's pod and Service CIDRs, and the addresses and pod CIDRs of
each node.`,
		Example: "  controld networks",
		Args:    cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			s, err := networksapi.NewClient(admin).Networks(c.Context())
			if err != nil {
				return err
			}
			return cli.Print(c, s, func(w io.Writer) error { return printNetworks(w, s) })
		},
	})
	cli.AddExplicitForm(c, "status", "  controld networks status -o json")
	c.AddCommand(addFamilyCommand(), expandPodNetworkCommand())
	return c
}

func printNetworks(w io.Writer, s networksapi.NetworksStatus) error {
	t := cli.NewTable(w)
	fmt.Fprintf(t, "pods\t%s\nservices\t%s\n", s.Networks.Pods, s.Networks.Services)
	if len(s.Waiting) > 0 {
		fmt.Fprintf(t, "not yet on\t%s\n", strings.Join(s.Waiting, ", "))
	}
	fmt.Fprint(t, "\nNODE\tADDRESSES\tPODS\n")
	for _, n := range s.Nodes {
		fmt.Fprintf(t, "%s\t%s\t%s\n", n.Name, strings.Join(n.Addresses, ","), strings.Join(n.Blocks, ","))
	}
	return t.Flush()
}

const networkChangeEffects = "The peers restart one at a time, and every noded restarts. The change cannot be undone."

func addFamilyCommand() *cobra.Command {
	var pods, services string
	var wait time.Duration
	c := cli.Disruptive(&cobra.Command{
		Use:   "add ipv6|ipv4",
		Short: "Convert the cluster to dual-stack",
		Long: `Add the second IP family to a running single-stack cluster. The peers restart
one at a time, and every noded restarts too. Existing pods and Services keep
their addresses. This cannot be undone.

If the command is interrupted, the conversion continues. Run it again to watch
the progress.`,
		Example: `  controld networks add ipv6
  controld networks add ipv6 --cluster-cidr fd00:20:244::/48 --service-cidr fd00:20:96::/112`,
		ValidArgsFunction: cli.Positional(cli.Values("ipv6", "ipv4")),
		Args:              cobra.ExactArgs(1),
		RunE: func(c *cobra.Command, args []string) (err error) {
			var q networksapi.FamilyRequest
			if q.Family, err = networks.ParseFamily(args[0]); err != nil {
				return err
			}
			if q.Ranges, err = networks.Parse(pods, services); err != nil {
				return err
			}
			plan := cli.Plan{Effects: fmt.Sprintf("This adds %s to the cluster. %s", q.Family, networkChangeEffects)}
			if sent, err := confirmAndSend(c, plan, func(ctx context.Context) error { return networksapi.NewClient(admin).AddFamily(ctx, q) }); !sent {
				return err
			}
			ctx, cancel := context.WithTimeout(c.Context(), wait)
			defer cancel()
			s, err := awaitNetworks(ctx, admin, c.OutOrStdout(), "the IP family was added")
			if err != nil {
				return err
			}
			fmt.Fprintf(c.OutOrStdout(), "The cluster has %s now. Pods get an address in it when they next start, and Services according to their ipFamilyPolicy.\n\n", q.Family)
			return printNetworks(c.OutOrStdout(), s)
		},
	})
	c.Flags().StringVar(&pods, "cluster-cidr", "", "pod CIDR of the new IP family "+defaultCIDRHelp(dualStackDefaults.Pods))
	c.Flags().StringVar(&services, "service-cidr", "", "Service CIDR of the new IP family "+defaultCIDRHelp(dualStackDefaults.Services))
	c.Flags().DurationVar(&wait, "wait", 10*time.Minute, "how long to wait for peers and nodes")
	return c
}

func expandPodNetworkCommand() *cobra.Command {
	var wait time.Duration
	c := cli.Disruptive(&cobra.Command{
		Use:   "expand CIDR",
		Short: "Expand the pod network to make room for more nodes",
		Long: `Replace the pod network with a larger CIDR that contains it. Each node needs a
/24 of IPv4 or a /64 of IPv6, so the default IPv4 network has room for 256
nodes. The peers restart one at a time, and every noded restarts too. Pods keep
running with their addresses. This cannot be undone.

If the command is interrupted, the change continues. Run it again to watch the
progress.`,
		Example:           "  controld networks expand 10.240.0.0/12",
		ValidArgsFunction: cli.Values(),
		Args:              cobra.ExactArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			pods, err := networks.ParseRanges(args[0])
			if err != nil {
				return err
			}
			plan := cli.Plan{Effects: fmt.Sprintf("This expands the pod network to %s. %s", pods, networkChangeEffects)}
			if sent, err := confirmAndSend(c, plan, func(ctx context.Context) error {
				return networksapi.NewClient(admin).ExpandPodNetwork(ctx, networksapi.ExpandRequest{Pods: pods})
			}); !sent {
				return err
			}
			ctx, cancel := context.WithTimeout(c.Context(), wait)
			defer cancel()
			s, err := awaitNetworks(ctx, admin, c.OutOrStdout(), "the pod network was expanded")
			if err != nil {
				return err
			}
			fmt.Fprintf(c.OutOrStdout(), "The pod network is %s, which has room for %d nodes.\n", s.Networks.Pods, s.Networks.NodeCapacity())
			return nil
		},
	})
	c.Flags().DurationVar(&wait, "wait", 10*time.Minute, "how long to wait for the peers, and for nodes without a pod CIDR")
	return c
}

var dualStackDefaults = networks.Default(networks.IPv4, networks.IPv6)

func defaultCIDRHelp(r networks.Ranges) string { return fmt.Sprintf("(default %s or %s)", r[0], r[1]) }

// awaitNetworks waits until every peer and node uses the cluster's CIDRs, and prints which host it is waiting for.
func awaitNetworks(ctx context.Context, admin *peer.Admin, out io.Writer, change string) (networksapi.NetworksStatus, error) {
	return networksapi.NewClient(admin).Await(ctx, change, cli.Watch(out, 0).Show)
}
