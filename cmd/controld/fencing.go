package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/cmd/internal/cli"
	"github.com/tripod-cluster/tripod/features/fencing/fencingapi"
)

func fencingCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "fencing",
		Short: "Replace the pods of a failed host automatically",
		Long: `With fencing, every node holds a lease, and its pods lose access to the network
and to storage when the lease expires. The cluster can then safely start them on
other nodes, StatefulSet pods included. Fencing is disabled by default. Run these
commands on any peer.`,
		Example: "  controld fencing enable\n  controld fencing status",
	}
	c.AddCommand(fencingEnableCommand(), fencingDisableCommand(), fencingStatusCommand(), fencingFenceCommand())
	return c
}

func fencingEnableCommand() *cobra.Command {
	request := fencingapi.FencingRequest{Enabled: true}
	c := &cobra.Command{
		Use:   "enable",
		Short: "Enable fencing, or change its settings",
		Long: `Enable fencing, and wait until every Ready node has armed its lease. Running pods
are not restarted. Nodes and peers must reach every node on TCP port 10261.

A host that is cut off for longer than the lease time loses its pods. Choose a
time that outlasts the failovers of your switches. The command warns about bonds
that fail over too slowly.

The exit code is 2 if some nodes are not armed. Fencing is still enabled then,
and those nodes arm their leases when the reported cause is fixed.`,
		Example: "  controld fencing enable\n  controld fencing enable --lease-time 6s --max-fenced 2",
	}
	c.Flags().StringVar(&request.MaxFenced, "max-fenced", "", "number or percentage of nodes that may be fenced at once (default: unchanged, initially 49%)")
	c.Flags().StringVar(&request.LeaseTime, "lease-time", "", "how long a disconnected node keeps running its pods, from 6s to 300s (default: unchanged, initially 40s)")
	return withFencingChange(c, &request, "With fencing, a node that is cut off for longer than the lease time loses its pods.")
}

func fencingDisableCommand() *cobra.Command {
	return withFencingChange(&cobra.Command{
		Use:   "disable",
		Short: "Disable fencing",
		Long: `Disable fencing, and wait until every Ready node has released its lease. Running
pods are not restarted. A fenced node stays fenced until it has returned and
cleaned up. The exit code is 2 if some nodes have not released their leases.`,
		Example: "  controld fencing disable",
	}, &fencingapi.FencingRequest{}, "Without fencing, the StatefulSet pods of a failed host are not replaced automatically.")
}

// withFencingChange makes a command send the request and wait for the nodes.
func withFencingChange(c *cobra.Command, request *fencingapi.FencingRequest, effects string) *cobra.Command {
	timeout := c.Flags().Duration("wait", 2*time.Minute, "how long to wait for the nodes; 0 does not wait")
	cli.AliasFlag(c, "timeout", "wait")
	c.Args = cobra.NoArgs
	c.RunE = func(c *cobra.Command, _ []string) error {
		if *timeout < 0 {
			return fmt.Errorf("--wait %v is negative: use a duration such as 2m, or 0", *timeout)
		}
		if c.Flags().Changed("max-fenced") && request.MaxFenced == "" {
			return errors.New("--max-fenced is empty: use a number of nodes or a percentage")
		}
		if c.Flags().Changed("lease-time") && request.LeaseTime == "" {
			return errors.New("--lease-time is empty: use a duration such as 40s")
		}
		plan := cli.Plan{Effects: effects}
		if sent, err := confirmAndSend(c, plan, func(ctx context.Context) error { return fencingapi.NewClient(admin).SetFencing(ctx, *request) }); !sent {
			return err
		}
		if request.Enabled {
			warnAboutFewVoters(c.Context(), c.ErrOrStderr(), admin.Status)
		}
		if *timeout == 0 {
			_, err := fmt.Fprintln(c.OutOrStdout(), "The setting is stored. `controld fencing status` shows when the nodes have applied it.")
			return err
		}
		_, _ = fmt.Fprintln(c.OutOrStdout(), "The setting is stored. Waiting for the nodes.")
		return awaitFencing(c.Context(), c.OutOrStdout(), fencingapi.NewClient(admin).Fencing, request.Enabled, *timeout)
	}
	return cli.Disruptive(c)
}

// warnAboutFewVoters warns if the failure of one peer would end the quorum. It is silent if it cannot read the status.
func warnAboutFewVoters(ctx context.Context, out io.Writer, getStatus func(context.Context) (peer.Status, error)) {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	status, err := getStatus(ctx)
	voters := 0
	for _, p := range status.Peers {
		if p.Voter {
			voters++
		}
	}
	if err == nil && voters < 3 {
		_, _ = fmt.Fprintln(out, "warning: the control plane has fewer than three voting peers. If one fails, no pod is replaced, and\n"+
			"nodes that have no other witness freeze their pods. Add peers, and see `controld whatif node`.")
	}
}

// awaitFencing waits until the Ready nodes have applied the setting, and reports all nodes that have not.
func awaitFencing(ctx context.Context, out io.Writer, getStatus func(context.Context) (fencingapi.FencingStatus, error), enabled bool, timeout time.Duration) error {
	progress := cli.Watch(out, 0)
	status, err := fencingapi.Await(ctx, getStatus, enabled, timeout, func(nodes int) {
		if cli.IsTerminal(out) {
			progress.Show("waiting for " + cli.Plural(nodes, "node"))
		}
	})
	if err != nil {
		return err
	}
	pending, _ := status.Pending()
	if err := printFencingStatus(out, status); err != nil || len(pending) == 0 {
		return err
	}
	return cli.Exit(cli.ExitDegraded, errors.Join(pending...))
}

func fencingStatusCommand() *cobra.Command {
	c := cli.Reporting(&cobra.Command{
		Use:   "status",
		Short: "Show the fencing state of every node",
		Long: `Show whether fencing is enabled, and each node's state, witnesses and watchdog.
The exit code is 2 if a node is fenced, fencing is paused, or a problem needs an
operator.`,
		Example: "  controld fencing status\n  controld fencing status -o json",
		Args:    cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			status, err := fencingapi.NewClient(admin).Fencing(c.Context())
			if err != nil {
				return err
			}
			err = cli.Print(c, status, func(w io.Writer) error {
				err := printFencingStatus(w, status)
				explainUnarmedNodes(w, status)
				return err
			})
			if err == nil && len(status.Warnings) > 0 {
				return cli.Exit(cli.ExitDegraded, errors.New(strings.Join(status.Warnings, "\n")))
			}
			return err
		},
	})
	cli.AddJSONFlag(c)
	return c
}

func printFencingStatus(out io.Writer, status fencingapi.FencingStatus) error {
	table := cli.NewTable(out)
	printf := func(format string, a ...any) { _, _ = fmt.Fprintf(table, format, a...) } // Flush reports errors
	if status.Enabled {
		printf("Fencing is enabled. Fenced nodes: %d of at most %d (--max-fenced %s).\n", status.Fenced, status.Limit, status.MaxFenced)
		if status.LeaseSeconds > 0 {
			printf("The lease time is %ds.\n", status.LeaseSeconds)
		}
		if status.Paused {
			printf("Fencing is paused, so no failed node is fenced now.\n")
		}
	} else {
		printf("Fencing is disabled.\n")
	}
	header := "\nNODE\tSTATE\tWITNESSES\tWATCHDOG\tEXEMPT PODS\n"
	for _, n := range status.Nodes {
		if n.State != fencingapi.FencingOff {
			printf("%s%s\t%s\t%s\t%s\t%d\n", header, n.Name, n.State, cmp.Or(strings.Join(n.Witnesses, ","), "-"), cmp.Or(n.Watchdog, "-"), n.ExemptPods)
			header = ""
		}
	}
	const maxAdvice = 10
	for _, advice := range status.Advice[:min(len(status.Advice), maxAdvice)] {
		printf("warning: %s\n", advice)
	}
	if more := len(status.Advice) - maxAdvice; more > 0 {
		printf("`controld fencing status -o json` lists %d more.\n", more)
	}
	return table.Flush()
}

// explainUnarmedNodes says why the Unarmed nodes in a status without warnings cause none.
func explainUnarmedNodes(out io.Writer, status fencingapi.FencingStatus) {
	for _, n := range status.Nodes {
		switch {
		case n.State != fencingapi.FencingUnarmed || len(status.Warnings) > 0:
		case n.Ready:
			_, _ = fmt.Fprintf(out, "Node %s has just become Ready, and has a minute to arm its lease before this command warns.\n", n.Name)
		default:
			_, _ = fmt.Fprintf(out, "Node %s is not Ready, and has not armed a lease. See `controld why node %[1]s`.\n", n.Name)
		}
	}
}
