package main

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/cmd/internal/cli"
	"github.com/tripod-cluster/tripod/cmd/internal/inspect"
	"github.com/tripod-cluster/tripod/features/membership/enroll"
	"github.com/tripod-cluster/tripod/features/membership/membershipapi"
	"github.com/tripod-cluster/tripod/features/upgrade/upkeep"
)

func memberCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "member",
		Short: "Manage the control-plane peers",
		Example: `  controld member list
  controld member remove host3`,
		Aliases: []string{"peer"},
	}
	list := cli.Reporting(&cobra.Command{
		Use:     "list",
		Short:   "List the peers",
		Example: "  controld member list",
		Args:    cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			st, err := admin.Status(c.Context())
			if err != nil {
				return err
			}
			if len(st.Peers) == 0 {
				return cli.Exit(cli.ExitNotReady, fmt.Errorf("this peer does not know the members yet: it is waiting for %s", st.Waiting))
			}
			return cli.Print(c, st.Peers, func(w io.Writer) error { return inspect.PrintPeers(w, st.Peers) })
		},
	})
	c.AddCommand(list, cli.Disruptive(&cobra.Command{
		Use:   "remove NAME|ID",
		Short: "Remove a peer permanently",
		Long: "Remove a peer from the cluster permanently. Run this command on a remaining\n" +
			"peer, and then run `controld reset --yes` on the removed host.",
		Example:           "  controld member remove host3",
		ValidArgsFunction: cli.Positional(completePeers),
		Args:              cobra.ExactArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			plan := cli.Plan{Effects: "This removes the peer " + args[0] + " permanently. Its host must be reset before it can join again."}
			if sent, err := confirmAndSend(c, plan, func(ctx context.Context) error { return membershipapi.NewClient(admin).RemovePeer(ctx, args[0]) }); !sent {
				return err
			}
			_, err := fmt.Fprintf(c.OutOrStdout(), "%s is removed; run `controld reset --yes` on that host to delete its data\n", args[0])
			return err
		},
	}), replaceCommand(), cli.Disruptive(&cobra.Command{
		Use:     "step-down",
		Short:   "Transfer leadership to another peer",
		Example: "  controld member step-down",
		Args:    cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			_, err := confirmAndSend(c, cli.Plan{Effects: "Another peer becomes the leader, and writes pause briefly."}, admin.StepDown)
			return err
		},
	}))
	return c
}

func replaceCommand() *cobra.Command {
	var with string
	var wait time.Duration
	c := cli.Disruptive(&cobra.Command{
		Use:   "replace OLD --with NEW",
		Short: "Replace one peer with another",
		Long: `Wait until the peer NEW has joined, caught up and become a voting member, and
then remove the peer OLD permanently. OLD and NEW are names or IDs. The command
fails if the remaining peers would have no quorum.

If the command is interrupted, run it again to resume.`,
		Example:           "  controld member replace host3 --with host4",
		ValidArgsFunction: cli.Positional(completePeers),
		Args:              cobra.ExactArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			plan := cli.Plan{
				Effects: fmt.Sprintf("This waits until %s is a voting peer, and then removes %s permanently.", with, args[0]),
				Preview: func(io.Writer) error { return enroll.CheckReplace(c.Context(), localMembers(), args[0], with) },
			}
			if proceed, err := cli.Confirm(c, plan); !proceed {
				return err
			}
			ctx, cancel := context.WithTimeout(c.Context(), wait)
			defer cancel()
			return enroll.Replace(ctx, localMembers(), args[0], with, c.OutOrStdout())
		},
	})
	c.Flags().StringVar(&with, "with", "", "name or ID of the new peer")
	cli.CompleteFlag(c, "with", completePeers)
	c.Flags().DurationVar(&wait, "wait", 15*time.Minute, "how long to wait for the new peer")
	if err := c.MarkFlagRequired("with"); err != nil {
		panic(err) // the flag is there
	}
	return c
}

func resetCommand(f *flags) *cobra.Command {
	c := cli.Disruptive(&cobra.Command{
		Use:   "reset",
		Short: "Stop controld and delete this host's cluster data",
		Long: "Stop controld and delete this host's copy of the cluster's data and\n" +
			"certificates. Snapshots and the audit log are kept, and application manifests\n" +
			"are moved aside.\n\n" +
			"Unless you are deleting the whole cluster, first run `controld member remove` on\n" +
			"another peer.",
		Example: "  controld reset --yes",
		Args:    cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			cfg, err := f.load()
			if err != nil {
				return err
			}
			plan := cli.Plan{
				Effects:    "This stops controld, and deletes the admin kubeconfig and the cluster's data and certificates in " + cfg.StateDir + ".",
				Preview:    func(io.Writer) error { return enroll.CheckReset() },
				Unattended: cli.Refuse("this deletes the cluster's data on this host: run it with --yes"),
			}
			if proceed, err := cli.Confirm(c, plan); !proceed {
				return err
			}
			if err := enroll.Reset(c.Context(), cfg, c.OutOrStdout()); err != nil {
				return err
			}
			return upkeep.RemovePeerPassword()
		},
	})
	return c
}

func localMembers() enroll.Members {
	return struct {
		*peer.Admin
		membershipapi.Client
	}{admin, membershipapi.NewClient(admin)}
}
