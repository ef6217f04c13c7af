package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/tripod-cluster/tripod/api/auth/jointoken"
	"github.com/tripod-cluster/tripod/cmd/controld/daemon"
	"github.com/tripod-cluster/tripod/cmd/internal/cli"
	"github.com/tripod-cluster/tripod/features/membership/enroll"
	"github.com/tripod-cluster/tripod/features/membership/membershipapi"
	"github.com/tripod-cluster/tripod/features/timesync"
	"github.com/tripod-cluster/tripod/features/timesync/joinclock"
	"github.com/tripod-cluster/tripod/internal/pki"
)

// enrollTimeout is how long init and join wait for the cluster.
const enrollTimeout = 5 * time.Minute

func joinCommand(f *flags) *cobra.Command {
	var name, advertise, tokenFile string
	var reset, setClock bool
	var ignored enroll.IgnoredChecks
	c := cli.Disruptive(&cobra.Command{
		Use:   "join TOKEN@HOST",
		Short: "Join this host to a cluster as a control-plane peer",
		Long: "Run the preflight checks, fetch the cluster's CAs, start controld, and wait\n" +
			"until the new peer is a voting member and serves the API. To get TOKEN@HOST, run\n" +
			"`controld token --role peer` on an existing peer. If the argument is \"-\", it is\n" +
			"read from standard input.\n\n" +
			"If the command fails or is interrupted, run it again. On a peer of the same\n" +
			"cluster it changes nothing, even if the token has expired.\n\n" +
			"If the clock is wrong, the command first offers to set it. On a host without a\n" +
			"time source, it installs chrony, which follows the other peers.",
		Example: `  # Use the token that controld token printed
  controld join tripod1.peer.ID.SECRET.HASH@192.0.2.11

  # Keep the token out of the process list
  controld join --token-file peer.token 192.0.2.11 -o json`,
		ValidArgsFunction: cli.Values(),
		Args: func(c *cobra.Command, args []string) error {
			if tokenFile != "" && len(args) == 0 {
				return nil
			}
			return cobra.ExactArgs(1)(c, args)
		},
		RunE: func(c *cobra.Command, args []string) error {
			out := cli.ProgressWriter(c)
			line, err := jointoken.ReadArgument(args, tokenFile, c.InOrStdin())
			if err != nil {
				return err
			}
			cfg, err := f.load()
			if err != nil {
				return err
			}
			if err := f.checkEnrollment(withoutMissingKeys(cfg)); err != nil {
				return err
			}
			o := enroll.JoinOptions{Config: cfg, ConfigPath: f.config, Line: line, Name: name, Advertise: advertise, IgnoredChecks: ignored, Out: out}
			o.CheckSettings = daemon.CheckFeatureGates
			if proceed, err := confirmJoin(c, o, reset); !proceed {
				return err
			}
			clockSet, err := joinclock.Offer(c.Context(), line, joinclock.Options{SetClock: setClock, Ask: cli.Prompter(c), Out: out})
			if err != nil {
				return err
			}
			ctx, cancel := context.WithTimeout(c.Context(), enrollTimeout)
			defer cancel()
			if reset {
				if err := enroll.CheckJoinAfterReset(ctx, o); err != nil {
					return fmt.Errorf("this host was not reset: %w", err)
				}
				if err := enroll.Reset(ctx, cfg, out); err != nil {
					return err
				}
				if o.Config, err = f.load(); err != nil { // The reset removes the settings of a test restore.
					return err
				}
			}
			outcome, err := enroll.EnsureJoined(ctx, o)
			if err != nil {
				return err
			}
			result := newChangeResult(outcome)
			if timesync.Local().InstallChrony(ctx, "controld", out) || clockSet {
				result.Changed = true
			}
			return cli.Print(c, result, func(w io.Writer) error {
				if !outcome.Enrolled {
					return printRepeated(w, result)
				}
				_, err := fmt.Fprintln(w, "This host is a peer now. `controld status` shows the cluster.")
				return err
			})
		},
	})
	c.Flags().StringVar(&name, "name", "", "name of this peer (default: the host name in lower case)")
	cli.AliasFlag(c, "node-name", "name")
	c.Flags().StringVar(&advertise, "advertise", "", "address at which other hosts reach this one (default: the source address of the route to HOST)")
	c.Flags().StringVar(&tokenFile, "token-file", "", jointoken.FileFlagUsage)
	cli.AddOutputFlag(c)
	c.Flags().BoolVar(&setClock, "set-clock", false, joinclock.FlagUsage)
	addIgnoredChecksFlag(c, &ignored)
	c.Flags().BoolVar(&reset, "reset", false, "first delete this host's data of its current cluster, like 'controld reset --yes'")
	return c
}

// confirmJoin asks only before a reset. A real join runs its checks later, after it has offered to correct the clock.
func confirmJoin(c *cobra.Command, o enroll.JoinOptions, reset bool) (bool, error) {
	if !reset && !cli.DryRun(c) {
		return true, nil
	}
	plan := cli.Plan{Effects: "This host joins the cluster as a peer."}
	if reset {
		plan.Effects += " First, its data of its current cluster is deleted."
	}
	plan.Preview = func(io.Writer) error {
		if !cli.DryRun(c) {
			return nil
		}
		if reset {
			return enroll.CheckJoinAfterReset(c.Context(), o)
		}
		host := enroll.InitOptions{Config: o.Config, Name: o.Name, Advertise: o.Advertise, IgnoredChecks: o.IgnoredChecks}
		report, err := enroll.Preflight(c.Context(), host, o.Line)
		return errors.Join(err, report.Err())
	}
	return cli.Confirm(c, plan)
}

func tokenCommand() *cobra.Command {
	var role, nodeName string
	var ttl time.Duration
	var singleUse bool
	c := cli.Changing(&cobra.Command{
		Use:   "token",
		Short: "Create a join token and print the join command",
		Long: `Create a join token, and print the command that joins a host with it. If the
supply has packages, also print the command that configures apt on a new host.
Keep tokens secret. -o token prints only TOKEN@HOST and needs --role or
--node-name, and -o apt prints only the apt setup command.

A node token joins any number of hosts under new names. To give a host the name
of a removed node, or of another host that is not Ready, use --node-name. That
other host keeps its access, unless you run "controld node remove" first.

A peer token gives access to the CA keys, and works for one host, which can
resume an interrupted join. Create one for each peer.`,
		Example: `  controld token
  controld token --role peer
  controld token --node-name host4 --ttl 1h -o token`,
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			output := cli.Format(c)
			request := membershipapi.TokenRequest{Role: cmp.Or(pki.Role(role), pki.RoleNode), TTL: ttl, SingleUse: singleUse, NodeName: nodeName}
			if c.Flags().Changed("node-name") && (nodeName == "" || request.Role != pki.RoleNode) {
				return errors.New("--node-name needs a name, and is only for node tokens")
			}
			if singleUse && (pki.Role(role) != pki.RolePeer || output == "apt") {
				return errors.New("--single-use is only for peer tokens: use it with --role peer, and without -o apt")
			}
			switch output {
			case "apt":
				t, err := membershipapi.NewClient(admin).Token(c.Context(), membershipapi.TokenRequest{Role: pki.RoleNode, TTL: ttl, NodeName: nodeName})
				if err == nil && t.Apt == "" {
					err = errors.New("the supply has no packages: add a bundle with `controld supply add`")
				}
				if err == nil {
					_, err = fmt.Fprintln(c.OutOrStdout(), t.Apt)
				}
				return err
			case "token":
				if role == "" && nodeName == "" {
					return errors.New("-o token needs --role peer or --role node")
				}
				request.SkipApt = true
				t, err := membershipapi.NewClient(admin).Token(c.Context(), request)
				if err != nil {
					return err
				}
				_, err = fmt.Fprintf(c.OutOrStdout(), "%s@%s\n", t.Word, t.Host)
				return err
			}
			return printJoinCommand(c.Context(), c, request)
		},
	})
	c.AddCommand(tokenGenerateCommand(), tokenListCommand(), tokenDeleteCommand())
	c.Flags().StringVar(&role, "role", "", "role of the joining host: peer or node (default: node)")
	c.Flags().StringVar(&nodeName, "node-name", "", "let a host join only under this name, even if it is that of a removed node or of one that is not Ready")
	cli.CompleteFlag(c, "node-name", completeNodes)
	c.Flags().BoolVar(&singleUse, "single-use", false, "fail unless the peer token works only once, as it does in every hardened cluster")
	c.Flags().DurationVar(&ttl, "ttl", 24*time.Hour, "how long the token is valid")
	cli.AddOutputFlag(c, "token", "apt")
	cli.CompleteFlag(c, "role", cli.Values("peer", "node"))
	return c
}

// createJoinTokens creates a token with the request's limits for each role. Only the last one has the command for apt.
func createJoinTokens(ctx context.Context, roles []pki.Role, request membershipapi.TokenRequest) (map[pki.Role]membershipapi.TokenResponse, error) {
	tokens := map[pki.Role]membershipapi.TokenResponse{}
	for i, r := range roles {
		var err error
		q := request
		if q.Role, q.SkipApt = r, i != len(roles)-1; r == pki.RolePeer {
			q.NodeName = ""
		}
		if tokens[r], err = membershipapi.NewClient(admin).Token(ctx, q); err != nil {
			return nil, err
		}
	}
	return tokens, nil
}

// printJoinCommand creates a token, and prints the commands that use it.
func printJoinCommand(ctx context.Context, c *cobra.Command, request membershipapi.TokenRequest) error {
	t, err := membershipapi.NewClient(admin).Token(ctx, request)
	if err != nil {
		return err
	}
	return cli.Print(c, map[pki.Role]membershipapi.TokenResponse{request.Role: t}, func(w io.Writer) error {
		if t.Apt != "" {
			fmt.Fprintf(w, "To install packages from the peers on a new host, run this on it:\n\n  %s\n\n", t.Apt)
		}
		command, role, note := "noded join", "node", "To add a control-plane peer, run `controld token --role peer` once for each."
		switch {
		case request.NodeName != "":
			command, note = "noded join --node-name "+request.NodeName, "On a host that was this node before, add --force."
		case request.Role == pki.RolePeer && t.SingleUse:
			command, role, note = "controld join", "control-plane peer", "The token works for one host. Create another for each further peer."
		case request.Role == pki.RolePeer:
			command, role, note = "controld join", "control-plane peer", "This cluster is not hardened, so the token works for any number of hosts: revoke it afterwards."
		}
		_, err := fmt.Fprintf(w, "To join a host as a %s, run this on it (valid until %s):\n\n  %s %s@%s\n\n%s\n",
			role, t.Expires.Local().Format("2006-01-02 15:04"), command, t.Word, t.Host, note)
		return err
	})
}
