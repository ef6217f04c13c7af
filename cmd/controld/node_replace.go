package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/tripod-cluster/tripod/api/operation"
	"github.com/tripod-cluster/tripod/cmd/internal/cli"
	"github.com/tripod-cluster/tripod/features/membership/membershipapi"
	"github.com/tripod-cluster/tripod/features/replacement"
	"github.com/tripod-cluster/tripod/internal/hostapi"
	"github.com/tripod-cluster/tripod/internal/pki"
)

// retireTimeout is how long the command waits for the lost host's removal, without which the new one cannot join.
const retireTimeout = 2 * time.Minute

// replaceResult is the output of `controld node replace`.
type replaceResult struct {
	replacement.Replacement
	Finished bool `json:"finished"`
	// Commands are to be run on the new host, in this order. They have join tokens.
	Commands []string `json:"commands"`
}

func nodeReplaceCommand() *cobra.Command {
	var request replacement.Request
	var cancel bool
	c := cli.Disruptive(&cobra.Command{
		Use:   "replace NAME",
		Short: "Replace a lost host with a new one",
		Long: `List what a lost host held, remove it from the cluster, and print the commands
that join a new host. The new host then gets the old one's roles, labels, taints
and Ceph daemons, and the local volumes from their newest backups. A volume or a
disk that the new host brings along keeps its data.

The leader finishes the replacement by itself. Run the command again to see what
remains. The exit code is 2 if a step has failed or needs your decision.`,
		Example: `  controld node replace host3 --powered-off
  controld node replace host3 --powered-off --with host4 --disk /dev/nvme1n1
  controld node replace host3 --cancel`,
		ValidArgsFunction: cli.Positional(completeNodes),
		Args:              cobra.ExactArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			request.Name = args[0]
			if cancel {
				return cancelReplacement(c, request.Name)
			}
			if c.Flags().Changed("with") && request.NewName == "" {
				return errors.New("--with is empty: name the new host, or leave the flag out")
			}
			return replaceHost(c, request)
		},
	})
	c.Flags().BoolVar(&request.PoweredOff, "powered-off", false, "state that the lost host is off, and not only cut off from the network")
	c.Flags().StringVar(&request.NewName, "with", "", "name of the new host, or of a node that has already joined (default: the old name)")
	c.Flags().StringArrayVar(&request.Disks, "disk", nil, "empty disk of the new host for Ceph; can be repeated (default: the old paths)")
	c.Flags().BoolVar(&cancel, "cancel", false, "stop the replacement; finished steps are not undone")
	for _, name := range []string{"powered-off", "with", "disk"} {
		c.MarkFlagsMutuallyExclusive("cancel", name)
	}
	cli.CompleteFlag(c, "with", cli.Values())
	cli.CompleteFlag(c, "disk", cli.Values())
	cli.AddOutputFlag(c)
	return c
}

func replaceHost(c *cobra.Command, request replacement.Request) error {
	plan, err := hostapi.Call(c.Context(), admin, replacement.PlanRoute, request)
	if err != nil {
		return err
	}
	r, describe := plan.Replacement, func(w io.Writer) error { return plan.WriteInventory(w, time.Now()) }
	if cli.DryRun(c) {
		if err := cli.Print(c, plan, describe); err != nil {
			return err
		}
	} else if err := describe(cli.ProgressWriter(c)); err != nil {
		return err
	}
	if plan.Refusal != "" {
		return errors.New("nothing was changed: " + plan.Refusal)
	}
	if cli.DryRun(c) {
		_, err := fmt.Fprintln(cli.ProgressWriter(c), "This was a dry run. Nothing was changed.")
		return err
	}
	if plan.Changes {
		confirmation := cli.Plan{Effects: r.Effects(), Unattended: cli.Refuse("nothing was changed: add --yes to replace the host")}
		if proceed, err := cli.Confirm(c, confirmation); !proceed {
			return err
		}
		if r, err = hostapi.Call(c.Context(), admin, replacement.StartRoute, request); err != nil {
			return err
		}
	}
	return printReplacement(c, awaitRetirement(c, r))
}

// awaitRetirement returns the latest state once the new host can join, or when that takes too long.
func awaitRetirement(c *cobra.Command, r replacement.Replacement) replacement.Replacement {
	ctx, cancel := context.WithTimeout(c.Context(), retireTimeout)
	defer cancel()
	for watcher := cli.Watch(c.ErrOrStderr(), 500*time.Millisecond); !r.Progress.Retired && !r.Progress.Cancelled && watcher.Next(ctx); {
		current, err := hostapi.Call(ctx, admin, replacement.ShowRoute, replacement.Query{Name: r.Name})
		if err != nil { // The leader may be changing.
			watcher.ShowDetail(err.Error())
			continue
		}
		if r = current; len(r.Progress.Remaining[replacement.HostPart]) > 0 && !r.Progress.Retired {
			watcher.Show(r.Progress.Remaining[replacement.HostPart][0].Text)
		}
	}
	return r
}

func printReplacement(c *cobra.Command, r replacement.Replacement) error {
	commands, err := newHostCommands(c.Context(), r)
	if err != nil {
		return fmt.Errorf("the replacement continues, but no join token was created: %w: run the command again", err)
	}
	result := replaceResult{Replacement: r, Finished: r.IsFinished(), Commands: commands}
	if err := cli.Print(c, result, func(w io.Writer) error { return r.WriteProgress(w, commands) }); err != nil {
		return err
	}
	switch {
	case r.IsFinished() || r.Progress.Cancelled:
	case !r.Progress.Retired:
		return cli.Exit(cli.ExitDegraded, errors.New("the new host cannot join yet: run the command again to get the join commands"))
	case r.Status().State == operation.Stopped:
		return cli.Exit(cli.ExitDegraded, errors.New("a step has failed or needs your decision"))
	}
	return nil
}

// newHostCommands creates tokens for the roles that the new host has yet to take.
func newHostCommands(ctx context.Context, r replacement.Replacement) ([]string, error) {
	var roles []pki.Role
	if r.Peer != nil && !r.Progress.PeerJoined {
		roles = append(roles, pki.RolePeer)
	}
	if r.Node != nil && !r.Progress.NodeJoined {
		roles = append(roles, pki.RoleNode)
	}
	if len(roles) == 0 || !r.Progress.Retired || r.Progress.Cancelled {
		return []string{}, nil
	}
	tokens, err := createJoinTokens(ctx, roles, membershipapi.TokenRequest{NodeName: r.NewName})
	if err != nil {
		return nil, err
	}
	commands := []string{r.InstallCommand(tokens[roles[len(roles)-1]].Apt)}
	for _, role := range roles {
		program := "noded join --node-name"
		if role == pki.RolePeer {
			program = "controld join --name"
		}
		commands = append(commands, fmt.Sprintf("%s %s %s@%s", program, r.NewName, tokens[role].Word, tokens[role].Host))
	}
	return commands, nil
}

func cancelReplacement(c *cobra.Command, name string) error {
	query := replacement.Query{Name: name}
	plan := cli.Plan{
		Effects: "This stops the replacement of " + name + " and its restores. The lost host stays removed, and a change of Ceph that has begun continues.",
		Preview: func(io.Writer) error {
			r, err := hostapi.Call(c.Context(), admin, replacement.ShowRoute, query)
			if err == nil && r.IsFinished() && !r.Progress.Cancelled {
				return fmt.Errorf("the replacement of %s has already finished", name)
			}
			return err
		},
	}
	if proceed, err := cli.Confirm(c, plan); !proceed {
		return err
	}
	if err := hostapi.Do(c.Context(), admin, replacement.CancelRoute, query); err != nil {
		return err
	}
	return cli.Print(c, map[string]bool{"cancelled": true}, cli.Text("The replacement of %s is cancelled.\n", name))
}
