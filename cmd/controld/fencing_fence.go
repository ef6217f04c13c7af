package main

import (
	"context"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/tripod-cluster/tripod/cmd/internal/cli"
	"github.com/tripod-cluster/tripod/features/fencing/fencingapi"
)

func fencingFenceCommand() *cobra.Command {
	c := cli.Disruptive(&cobra.Command{
		Use:   "fence NODE",
		Short: "Replace the pods of a broken node that still renews its lease",
		Long: `Cordon a node and revoke its lease, for example after its disk or its storage
network has failed. Its pods are killed without a grace period, lose their
unwritten data, and start elsewhere after the lease time. Exempt pods stay, but
noded resets the host if it cannot remove the other pods within 3 minutes. If
the node can still stop its pods, use kubectl drain instead.

The node stays fenced until you run kubectl uncordon. The exit code is 2 if the
lease was revoked, but the node is not fenced when the command ends.`,
		Example:           "  controld fencing fence worker-3 --yes",
		ValidArgsFunction: cli.Positional(completeNodes),
		Args:              cobra.ExactArgs(1),
	})
	timeout := c.Flags().Duration("wait", 7*time.Minute, "how long to wait until the node is fenced; 0 does not wait")
	cli.AliasFlag(c, "timeout", "wait")
	c.RunE = func(c *cobra.Command, args []string) error {
		node := args[0]
		if *timeout < 0 {
			return fmt.Errorf("--wait %v is negative: use a duration such as 2m, or 0", *timeout)
		}
		plan := cli.Plan{
			Effects:    "This cordons node " + node + " and kills its pods, which lose their unwritten data.",
			Unattended: cli.Refuse(fmt.Sprintf("nothing was changed: this kills the pods of node %s; check `controld whatif node %[1]s`, and add --yes", node)),
		}
		if sent, err := confirmAndSend(c, plan, func(ctx context.Context) error { return fencingapi.NewClient(admin).FenceNode(ctx, node) }); !sent {
			return err
		}
		_, err := fmt.Fprintf(c.OutOrStdout(), "Node %s is cordoned and its lease is revoked. Run `kubectl uncordon %[1]s` when it is repaired.\n", node)
		if err != nil || *timeout == 0 {
			return err
		}
		_, _ = fmt.Fprintln(c.OutOrStdout(), "Waiting for the lease to expire.")
		if err := awaitFenced(c.Context(), c.OutOrStdout(), fencingapi.NewClient(admin).Fencing, node, *timeout); err != nil {
			return cli.Exit(cli.ExitDegraded, err)
		}
		_, err = fmt.Fprintf(c.OutOrStdout(), "Node %s is fenced, and its pods are being replaced.\n", node)
		return err
	}
	return c
}

// awaitFenced waits for the proof that a revoked lease has expired.
func awaitFenced(ctx context.Context, out io.Writer, getStatus func(context.Context) (fencingapi.FencingStatus, error), node string, timeout time.Duration) (err error) {
	for progress := cli.Watch(out, 500*time.Millisecond); progress.Next(ctx); {
		var status fencingapi.FencingStatus
		status, err = getStatus(ctx)
		switch i := slices.IndexFunc(status.Nodes, func(n fencingapi.FencingNode) bool { return n.Name == node }); {
		case err != nil: // This peer may be restarting.
		case i < 0:
			return fmt.Errorf("node %s has been deleted", node)
		case status.Nodes[i].State == fencingapi.FencingFenced:
			return nil
		case status.Nodes[i].State == fencingapi.FencingRevoked || status.Nodes[i].State == fencingapi.FencingUnproven:
			err = fmt.Errorf("node %s is not fenced yet: %s", node, status.Nodes[i].Reason)
		default:
			return fmt.Errorf("node %s has taken a new lease: check that it is still cordoned and that all peers are upgraded", node)
		}
		if progress.Elapsed() >= timeout {
			break
		}
		progress.ShowDetail(err.Error())
	}
	return fmt.Errorf("%w; the cluster continues by itself: see `controld fencing status`", err)
}
