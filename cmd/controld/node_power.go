package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/tripod-cluster/tripod/api/machine"
	"github.com/tripod-cluster/tripod/cmd/internal/cli"
	"github.com/tripod-cluster/tripod/features/power/powerapi"
)

func nodeCommand() *cobra.Command {
	power := &cobra.Command{
		Use:   "power",
		Short: "Switch a host on or off",
		Long: `Switch a host on or off with Redfish, IPMI or Wake-on-LAN. Run these commands on
any peer. The host needs a Machine with the name of its Node:

  apiVersion: tripod.dev/v1
  kind: Machine
  metadata: {name: host4}
  spec:
    redfish: {address: 192.0.2.24, username: tripod, passwordKey: rack-1}

The password is under that key in the Secret bmc-passwords in kube-system. The
status command then shows the certificate fingerprint to add to the Machine.

For the other methods, replace the redfish line with one of these:

  ipmi: {address: 192.0.2.24, username: tripod, passwordKey: rack-1}
  wakeOnLAN: {mac: "00:00:5e:00:53:01"}`,
		Example: `  controld node power status host4
  controld node power off host4`,
	}
	power.AddCommand(
		powerSwitchCommand("on", "Switch a host on", `Switch a host on, and wait until its BMC confirms that. With Wake-on-LAN, wait
until its node reports. The command does not uncordon the node.`),
		powerSwitchCommand("off", "Shut a host down", `Shut a host down, and wait until it is off. The autoscaler leaves it off.

The command refuses a node that still has workloads, a peer that the quorum
needs, a host that Ceph needs, and a BMC whose system UUID is not that of the
node. With --force, Ceph is not asked about a node that is not Ready.`),
		powerSwitchCommand("cycle", "Switch a host off and on again", `Shut a host down, wait until it is off, and switch it on. The checks are those
of the off command. For a host that hangs, add --hard and --force.`),
		powerStatusCommand(),
	)
	c := &cobra.Command{Use: "node", Short: "Manage the hosts of nodes", Example: "  controld node power status host4"}
	c.AddCommand(power, nodeRemoveCommand(), nodeReplaceCommand())
	return c
}

func powerSwitchCommand(action, short, long string) *cobra.Command {
	request := powerapi.PowerRequest{Action: action}
	var wait time.Duration
	c := &cobra.Command{
		Use:               action + " NAME",
		Short:             short,
		Long:              long + "\n\nThe leader carries out the request, even if this command is interrupted.",
		Example:           "  controld node power " + action + " host4 --reason maintenance",
		ValidArgsFunction: cli.Positional(completeNodes),
		Args:              cobra.ExactArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			if wait < 0 {
				return errors.New("--wait must not be negative")
			}
			request.Node = args[0]
			submitted, sent, err := submitPowerRequest(c, request)
			if !sent {
				return err
			}
			if _, err := fmt.Fprintf(c.OutOrStdout(), "%s: power %s requested\n", request.Node, action); err != nil || wait == 0 {
				return err
			}
			ctx, cancel := context.WithTimeout(c.Context(), wait)
			defer cancel()
			return awaitPowerRequest(ctx, c.OutOrStdout(), request.Node, submitted.ID, func() (powerapi.PowerStatus, error) {
				return powerapi.NewClient(admin).Power(ctx, request.Node, false)
			})
		},
	}
	c.Flags().StringVar(&request.Reason, "reason", "", "note to record with the request")
	c.Flags().DurationVar(&wait, "wait", 20*time.Minute, "how long to wait for the result; 0 returns at once")
	if action == "on" {
		return cli.Changing(c)
	}
	c.Flags().BoolVar(&request.Hard, "hard", false, "cut the power without a shutdown")
	c.Flags().BoolVar(&request.Force, "force", false, "proceed even if the node has workloads")
	return cli.Disruptive(c)
}

func submitPowerRequest(c *cobra.Command, request powerapi.PowerRequest) (submitted powerapi.PowerProgress, sent bool, err error) {
	submit := func(ctx context.Context) (err error) {
		submitted, err = powerapi.NewClient(admin).RequestPower(ctx, request)
		return err
	}
	if request.Action == "on" {
		err = submit(c.Context())
		return submitted, err == nil, err
	}
	plan := cli.Plan{Effects: "This shuts " + request.Node + " down."}
	if request.Hard {
		plan.Effects = "This cuts the power of " + request.Node + " without a shutdown."
	}
	if request.Action == "cycle" {
		plan.Effects += " The host is then switched on again."
	}
	sent, err = confirmAndSend(c, plan, submit)
	return submitted, sent, err
}

// awaitPowerRequest prints the progress of a request until it ends. It outlasts read errors, because switching off the
// leader causes an election.
func awaitPowerRequest(ctx context.Context, out io.Writer, node, id string, read func() (powerapi.PowerStatus, error)) error {
	for progress := cli.Watch(out, 500*time.Millisecond); progress.Next(ctx); {
		var line string
		status, err := read()
		switch request := status.Request; {
		case err != nil:
			line = "cannot read the progress: " + err.Error()
		case request == nil || request.ID != id:
			return fmt.Errorf("another request has replaced this one: see `controld node power status %s`", node)
		case request.Phase == string(machine.Failed):
			return fmt.Errorf("%s: %s", node, request.Message)
		case request.Phase == string(machine.Succeeded) && request.Action == string(machine.ActionOff):
			_, err := fmt.Fprintln(out, node, "is off")
			return err
		case request.Phase == string(machine.Succeeded):
			_, err := fmt.Fprintln(out, node, "is on")
			return err
		default:
			phases := map[machine.Phase]string{machine.PoweringOff: "powering off", machine.PoweringOn: "powering on"}
			line = cmp.Or(request.Message, phases[machine.Phase(request.Phase)])
		}
		if line != "" && ctx.Err() == nil {
			progress.Show(node + ": " + line)
		}
	}
	return fmt.Errorf("stopped waiting, but the request was not canceled: see `controld node power status %s`", node)
}

func powerStatusCommand() *cobra.Command {
	c := cli.Reporting(&cobra.Command{
		Use:   "status NAME",
		Short: "Read the power of a host and test its BMC",
		Long: `Ask a host's BMC from this peer, check its certificate, password and identity,
and show the latest power request. The exit code is 2 if a check fails.`,
		Example: `  controld node power status host4
  controld node power status host4 -o json`,
		ValidArgsFunction: cli.Positional(completeNodes),
		Args:              cobra.ExactArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			status, err := powerapi.NewClient(admin).Power(c.Context(), args[0], true)
			if err != nil {
				return err
			}
			err = cli.Print(c, status, func(w io.Writer) error {
				_, err := fmt.Fprintf(w, "power:        %s\nmethod:       %s\nlast change:  %s\n", status.Power, cmp.Or(status.Method, "none"), cmp.Or(status.Reason, "none recorded"))
				if err != nil || status.NoProofOfOff == "" {
					return err
				}
				_, err = fmt.Fprintf(w, "fencing:      cannot rely on this BMC: %s\n", status.NoProofOfOff)
				return err
			})
			if err == nil && status.Problem != "" {
				return cli.Exit(cli.ExitDegraded, errors.New(status.Problem))
			}
			return err
		},
	})
	return c
}
