package main

import (
	"context"
	"fmt"
	"io"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"github.com/tripod-cluster/tripod/controlplane/peer"
	"github.com/tripod-cluster/tripod/networks"
)

func networksCommand() *cobra.Command {
	var output string
	c := &cobra.Command{
		Use: "networks", Short: "Show the networks of pods and Services, and each node's part", Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			s, err := peer.NewAdmin(peer.AdminSocket).Networks(c.Context())
			if err != nil {
				return err
			}
			return printer(c, output, s, func(w io.Writer) error { return printNetworks(w, s) })
		},
	}
	c.Flags().StringVarP(&output, "output", "o", "", "json")
	c.AddCommand(addFamilyCommand())
	return c
}

func printNetworks(w io.Writer, s peer.NetworksStatus) error {
	t := tabwriter.NewWriter(w, 0, 4, 2, ' ', 0)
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

func addFamilyCommand() *cobra.Command {
	var pods, services string
	var wait time.Duration
	c := &cobra.Command{
		Use: "add ipv6|ipv4", Short: "Give the cluster its second family of addresses, for good", Args: cobra.ExactArgs(1),
		Long: "add makes a cluster of one family dual-stack while it serves. The peers start again one after\nthe other, each noded does too; pods and Services go on with the addresses that they have.\nIt cannot be undone. If it is interrupted the cluster goes on by itself; run it again to watch.",
		RunE: func(c *cobra.Command, args []string) (err error) {
			var q peer.FamilyRequest
			if q.Family, err = networks.ParseFamily(args[0]); err != nil {
				return err
			}
			if q.Ranges, err = networks.Parse(pods, services); err != nil {
				return err
			}
			admin := peer.NewAdmin(peer.AdminSocket)
			if err := admin.AddFamily(c.Context(), q); err != nil {
				return err
			}
			ctx, cancel := context.WithTimeout(c.Context(), wait)
			defer cancel()
			s, err := awaitNetworks(ctx, admin, c.OutOrStdout())
			if err != nil {
				return err
			}
			fmt.Fprintf(c.OutOrStdout(), "The cluster has %s. A pod has it from its next start, a Service by its ipFamilyPolicy.\n\n", q.Family)
			return printNetworks(c.OutOrStdout(), s)
		},
	}
	c.Flags().StringVar(&pods, "cluster-cidr", "", "network of pod addresses "+defaultOf(bothFamilies.Pods))
	c.Flags().StringVar(&services, "service-cidr", "", "network of Service addresses "+defaultOf(bothFamilies.Services))
	c.Flags().DurationVar(&wait, "wait", 10*time.Minute, "how long to wait for peers and nodes")
	return c
}

var bothFamilies = networks.Default(networks.IPv4, networks.IPv6)

func defaultOf(r networks.Ranges) string { return fmt.Sprintf("(default %s or %s)", r[0], r[1]) }

// awaitNetworks waits until all have the cluster's networks, and says for whom. The peer of this host is away meanwhile.
func awaitNetworks(ctx context.Context, admin *peer.Admin, out io.Writer) (peer.NetworksStatus, error) {
	whom := "this peer"
	for {
		s, err := admin.Networks(ctx)
		if err == nil && len(s.Waiting) == 0 {
			return s, nil
		}
		if err == nil && s.Waiting[0] != whom {
			whom = s.Waiting[0]
			fmt.Fprintf(out, "waiting for %s\n", whom)
		}
		select {
		case <-ctx.Done():
			return s, fmt.Errorf("the family is added, but %s does not have it yet: the cluster goes on by itself while all peers run; see `controld status`, `controld networks`, and the journal of a peer that waits", whom)
		case <-time.After(time.Second):
		}
	}
}
