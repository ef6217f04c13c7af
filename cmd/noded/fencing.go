package main

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/tripod-cluster/tripod/api/fencing/agentapi"
	"github.com/tripod-cluster/tripod/cmd/internal/cli"
	"github.com/tripod-cluster/tripod/cmd/noded/daemon"
	"github.com/tripod-cluster/tripod/nodeagent/config"
)

const fencingAgentHint = "noded starts it while fencing is enabled; see `controld fencing status` on a peer, and `systemctl status noded noded-fencing`"

func fencingCommand(load func() (config.Config, error)) *cobra.Command {
	c := &cobra.Command{
		Use:   "fencing",
		Short: "Inspect or release this node's fencing lease",
		Long: "While fencing is enabled, noded-fencing.service holds a lease for this node, and\n" +
			"stops the node's fenced pods when the lease expires. Enable fencing with\n" +
			"`controld fencing enable` on a peer.",
		Example: "  noded fencing status",
	}
	agent := agentapi.NewClient(agentapi.Socket)
	c.AddCommand(fencingStatusCommand(agent), fencingReleaseCommand(agent), fencingRunCommand(load))
	for _, sub := range c.Commands() {
		sub.PreRunE = func(cmd *cobra.Command, _ []string) error {
			if os.Geteuid() != 0 {
				return fmt.Errorf("%s must run as root: use sudo", cmd.CommandPath())
			}
			return nil
		}
	}
	return c
}

func fencingRunCommand(load func() (config.Config, error)) *cobra.Command {
	return cli.Service(&cobra.Command{
		Use:     "run",
		Short:   "Run the fencing agent",
		Long:    "Run the fencing agent in the foreground. noded-fencing.service runs this\ncommand.",
		Example: "  noded fencing run",
		Args:    cobra.NoArgs,
		RunE:    func(cmd *cobra.Command, _ []string) error { return daemon.RunFencingAgent(cmd.Context(), load) },
	})
}

func fencingStatusCommand(agent *agentapi.Client) *cobra.Command {
	c := cli.Reporting(&cobra.Command{
		Use:   "status",
		Short: "Show this node's fencing lease",
		Long: `Show the state of the lease, its witnesses and the watchdog. The command needs
neither noded nor the control plane.

Exit codes:
  0  fenced pods can run, and the agent has no problems
  1  the lease is missing, expired or released by force, the agent has problems,
     or the command failed
  2  the fencing agent is not running, which is normal while fencing is off`,
		Example: `  noded fencing status
  noded fencing status -o json`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			s, err := agent.Status(cmd.Context(), "")
			running := err == nil
			if errors.Is(err, agentapi.ErrNotRunning) {
				s.Problems = []string{err.Error() + ": " + fencingAgentHint}
			} else if err != nil {
				return err
			}
			result := struct {
				Running bool `json:"running"`
				agentapi.Status
			}{running, s}
			err = cli.Print(cmd, result, func(w io.Writer) error {
				if running {
					return printFencingLease(w, s)
				}
				_, err := fmt.Fprintln(w, s.Problems[0])
				return err
			})
			switch {
			case err != nil:
				return err
			case !running:
				return exitCode(2)
			case !s.MayStart || s.Forced || len(s.Problems) > 0:
				return exitCode(1)
			}
			return nil
		},
	})
	return c
}

func printFencingLease(out io.Writer, s agentapi.Status) error {
	table := cli.NewTable(out)
	fmt.Fprintf(table, "state\t%s\n", s.Summary())
	if s.Armed && !s.Blocked {
		fmt.Fprintf(table, "expires in\t%s\n", s.Remaining.Round(100*time.Millisecond))
	}
	fmt.Fprintf(table, "pods\t%d covered by the lease, %d exempt\n", s.FencedPods, len(s.Exempt))
	if len(s.HostTrafficPods) > 0 {
		fmt.Fprintf(table, "host traffic\tblocked at expiry, because of %s\n", strings.Join(s.HostTrafficPods, ", "))
	}
	for _, witness := range s.Witnesses {
		fmt.Fprintf(table, "witness %s\t%s: %s\n", witness.Node, witness.Address, cmp.Or(witness.Problem, "ok"))
	}
	if len(s.Witnesses) == 0 {
		fmt.Fprintln(table, "witnesses\tnone")
	}
	fmt.Fprintf(table, "watchdog\t%s\n", cmp.Or(s.Watchdog, "none: "+cmp.Or(s.NoWatchdog, "it runs only while the lease is armed")))
	for _, problem := range s.Problems {
		fmt.Fprintf(table, "problem\t%s\n", problem)
	}
	return table.Flush()
}

func fencingReleaseCommand(agent *agentapi.Client) *cobra.Command {
	c := cli.Disruptive(&cobra.Command{
		Use:   "release",
		Short: "Run the fenced pods without a lease, on a lone surviving node",
		Long: `Thaw and reconnect the fenced pods of a node that reaches neither the control
plane nor its witnesses. Fencing resumes when the control plane answers again.

Use this only if you know that the control plane is down, and that it did not
fence this node before. Otherwise these pods may also run on other nodes, and
two instances can corrupt a shared volume.`,
		Example: "  noded fencing release --force",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			plan := cli.Plan{
				Effects: "This node's pods will run without a lease. If the control plane is running, they may already run elsewhere, and can corrupt shared volumes.",
				Preview: func(io.Writer) error {
					s, err := agent.Status(cmd.Context(), "")
					if err != nil {
						return err
					}
					if s.Cleanup != "" {
						return errors.New("cannot release the lease: " + s.Summary())
					}
					return nil
				},
				Unattended: cli.Refuse("nothing was changed: if the control plane is running, this node's pods may already run elsewhere; make sure that it is down, and add --force"),
			}
			if proceed, err := cli.Confirm(cmd, plan); !proceed {
				return err
			}
			s, err := agent.ForceRelease(cmd.Context())
			if errors.Is(err, agentapi.ErrNotRunning) {
				return fmt.Errorf("%w: %s", err, fencingAgentHint)
			}
			if err != nil {
				return err
			}
			_, err = fmt.Fprintln(cmd.OutOrStdout(), s.Summary())
			return err
		},
	})
	cli.AliasFlag(c, "force", "yes")
	return c
}
