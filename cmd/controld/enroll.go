package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/tripod-cluster/tripod/controlplane/enroll"
	"github.com/tripod-cluster/tripod/controlplane/peer"
	"github.com/tripod-cluster/tripod/pki"
)

// enrollTimeout is how long init and join wait for the cluster.
const enrollTimeout = 5 * time.Minute

func initCommand(f *flags) *cobra.Command {
	cl := peer.DefaultCluster()
	var name, advertise string
	var dual bool
	c := &cobra.Command{
		Use: "init", Short: "Start a new cluster on this host", Args: cobra.NoArgs,
		Long: "init makes the certificate authorities of a new cluster, starts controld as its first\npeer, writes an admin kubeconfig, and prints the recovery key and how other hosts join. If it is interrupted\nor fails, run it again.",
		RunE: func(c *cobra.Command, _ []string) error {
			cfg, err := f.load()
			if err != nil {
				return err
			}
			ctx, cancel := context.WithTimeout(c.Context(), enrollTimeout)
			defer cancel()
			out := c.OutOrStdout()
			if err := enroll.Init(ctx, enroll.InitOptions{Config: cfg, Name: name, Advertise: advertise, Cluster: cl, DualStack: dual, Out: out}); err != nil {
				return err
			}
			fmt.Fprintf(out, "The cluster serves. Try:\n\n  export KUBECONFIG=%s\n  kubectl get nodes\n\n", peer.AdminKubeconfig)
			if err := newRecoveryKey(ctx, out); err != nil { // the cluster is there: nothing to run init again for
				fmt.Fprintf(out, "No recovery key was made (%v): run `controld recovery-key`.\n\n", err)
			}
			return printJoinLines(ctx, c, []pki.Role{pki.RolePeer, pki.RoleNode}, 0)
		},
	}
	fl := c.Flags()
	fl.StringVar(&name, "name", "", "name of this peer (default: the host name in lower case)")
	fl.StringVar(&advertise, "advertise", "", "address at which other hosts reach this one (default: chosen from the routes)")
	fl.StringVar(&cl.VIP, "vip", "", "virtual address of the API, a free address of this network, held by the leader")
	fl.StringVar(&cl.ServiceCIDR, "service-cidr", "", "network of Service addresses, or one of each family with a comma "+defaultOf(bothFamilies.Services))
	fl.StringVar(&cl.ClusterCIDR, "cluster-cidr", "", "network of pod addresses, likewise; each node takes a /24 or a /64 of it "+defaultOf(bothFamilies.Pods))
	fl.BoolVar(&dual, "dual-stack", false, "IPv4 and IPv6 (default: the family of this host's address)")
	fl.StringVar(&cl.NodePortRange, "node-ports", cl.NodePortRange, "range of node ports")
	return c
}

func joinCommand(f *flags) *cobra.Command {
	var name, advertise string
	var reset bool
	c := &cobra.Command{
		Use: "join TOKEN@HOST", Short: "Make this host one more peer of a cluster", Args: cobra.ExactArgs(1),
		Long: "join takes the line that `controld token` prints on a peer, receives the cluster's\nauthorities, starts controld, and returns when the new peer votes and serves. If it is\ninterrupted or fails, run it again.",
		RunE: func(c *cobra.Command, args []string) error {
			cfg, err := f.load()
			if err != nil {
				return err
			}
			ctx, cancel := context.WithTimeout(c.Context(), enrollTimeout)
			defer cancel()
			out := c.OutOrStdout()
			o := enroll.JoinOptions{Config: cfg, ConfigPath: f.config, Line: args[0], Name: name, Advertise: advertise, Out: out}
			if reset {
				if err := enroll.CheckJoin(ctx, o); err != nil {
					return fmt.Errorf("this host was not reset: %w", err)
				}
				if err := enroll.Reset(ctx, cfg, out); err != nil {
					return err
				}
			}
			if err := enroll.Join(ctx, o); err != nil {
				return err
			}
			fmt.Fprintf(out, "This host is a peer now. `controld status` shows the cluster.\n")
			return nil
		},
	}
	c.Flags().StringVar(&name, "name", "", "name of this peer (default: the host name in lower case)")
	c.Flags().StringVar(&advertise, "advertise", "", "address at which other hosts reach this one (default: the one towards HOST)")
	c.Flags().BoolVar(&reset, "reset", false, "first make this host forget the cluster that it belongs to, as `controld reset --yes`")
	return c
}

func tokenCommand() *cobra.Command {
	var role, output string
	var ttl time.Duration
	c := &cobra.Command{
		Use: "token", Short: "Print how another host joins", Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			roles := []pki.Role{pki.RolePeer, pki.RoleNode}
			if role != "" {
				roles = []pki.Role{pki.Role(role)}
			}
			switch output {
			case "":
				return printJoinLines(c.Context(), c, roles, ttl)
			case "apt":
				t, err := peer.NewAdmin(peer.AdminSocket).Token(c.Context(), peer.TokenRequest{Role: pki.RoleNode, TTL: ttl})
				if err == nil && t.Apt == "" {
					err = errors.New("the supply has no packages: `controld supply add` a bundle")
				}
				if err == nil {
					_, err = fmt.Fprintln(c.OutOrStdout(), t.Apt)
				}
				return err
			case "token":
				if len(roles) != 1 {
					return errors.New("-o token needs --role peer or --role node")
				}
				t, err := peer.NewAdmin(peer.AdminSocket).Token(c.Context(), peer.TokenRequest{Role: roles[0], TTL: ttl, SkipApt: true})
				if err != nil {
					return err
				}
				_, err = fmt.Fprintf(c.OutOrStdout(), "%s@%s\n", t.Word, t.Host)
				return err
			}
			return fmt.Errorf("-o %s is not known (known: token, apt)", output)
		},
	}
	c.Flags().StringVar(&role, "role", "", "peer or node (default: one line for each)")
	c.Flags().DurationVar(&ttl, "ttl", 24*time.Hour, "how long the token is good for")
	c.Flags().StringVarP(&output, "output", "o", "", "token: only TOKEN@HOST; apt: only the line that sets apt up")
	return c
}

func printJoinLines(ctx context.Context, c *cobra.Command, roles []pki.Role, ttl time.Duration) error {
	out := c.OutOrStdout()
	tokens := make([]peer.TokenResponse, len(roles))
	last := len(roles) - 1 // the node token, if one is asked for
	for i, r := range roles {
		var err error
		if tokens[i], err = peer.NewAdmin(peer.AdminSocket).Token(ctx, peer.TokenRequest{Role: r, TTL: ttl, SkipApt: i != last}); err != nil {
			return err
		}
	}
	if apt := tokens[last].Apt; apt != "" {
		_, _ = fmt.Fprintf(out, "To have a new host's apt know the peers, run on it:\n\n  %s\n\n", apt) // the next write reports a failure
	}
	for i, r := range roles {
		t := tokens[i]
		program, what := "noded", "To make a host a node, run on it"
		if r == pki.RolePeer {
			program, what = "controld", "To make a host a peer of the control plane, run on it"
		}
		if _, err := fmt.Fprintf(out, "%s, until %s:\n\n  %s join %s@%s\n\n", what, t.Expires.Local().Format("2006-01-02 15:04"), program, t.Word, t.Host); err != nil {
			return err
		}
	}
	return nil
}
