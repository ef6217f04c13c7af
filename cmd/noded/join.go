package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	v1 "k8s.io/api/core/v1"
	"k8s.io/client-go/kubernetes"

	"github.com/tripod-cluster/tripod/api/auth/jointoken"
	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/cmd/internal/cli"
	"github.com/tripod-cluster/tripod/cmd/noded/daemon"
	siteconfignode "github.com/tripod-cluster/tripod/features/siteconfig/node"
	"github.com/tripod-cluster/tripod/features/timesync"
	"github.com/tripod-cluster/tripod/features/timesync/joinclock"
	"github.com/tripod-cluster/tripod/nodeagent/bootstrap"
	"github.com/tripod-cluster/tripod/nodeagent/config"
)

// joinFlags are the flags of `noded join`.
type joinFlags struct {
	force, noStart, setClock bool
	name, tokenFile          string
	ignoredChecks            []string
	wait                     time.Duration
}

// joinResult is the output of `noded join -o json`.
type joinResult struct {
	Changed  bool          `json:"changed"`
	Node     string        `json:"node"`
	Warnings health.Report `json:"warnings,omitempty"`
}

func joinCommand(load func() (config.Config, error)) *cobra.Command {
	var flags joinFlags
	c := cli.Changing(&cobra.Command{
		Use:   "join TOKEN@HOST[:PORT]",
		Short: "Join this host to a cluster as a node",
		Long: "Join this host to a cluster and wait until the node can run pods. HOST is any\n" +
			"peer. To get TOKEN@HOST, run `controld token --role node` on a peer. If the\n" +
			"argument is \"-\", it is read from standard input.\n\n" +
			"The host is not changed until the preflight checks have passed and the cluster\n" +
			"has issued the node's certificate. If the command is interrupted, run it again\n" +
			"to resume. On a node that has joined, it restarts nothing unless the\n" +
			"configuration has changed, and it accepts a token that has expired.\n\n" +
			"If the clock is wrong, the command offers to set it before the checks. On a host\n" +
			"without a time source, it installs chrony, which follows the peers.",
		Example: `  # Use the token that controld token printed
  noded join tripod1.node.ID.SECRET.HASH@192.0.2.11

  # From automation
  noded join --token-file /root/node-token -o json 192.0.2.11`,
		ValidArgsFunction: cli.Values(),
		Args: func(cmd *cobra.Command, args []string) error {
			if flags.tokenFile != "" && len(args) == 0 {
				return nil
			}
			return cobra.ExactArgs(1)(cmd, args)
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			line, err := jointoken.ReadArgument(args, flags.tokenFile, cmd.InOrStdin())
			if err != nil {
				return err
			}
			progress := cli.ProgressWriter(cmd)
			clockSet, err := joinclock.Offer(cmd.Context(), line, joinclock.Options{SetClock: flags.setClock, Ask: cli.Prompter(cmd), Out: progress})
			if err != nil {
				return err
			}
			result, err := flags.join(cmd.Context(), line, load, progress)
			if err != nil {
				return err
			}
			result.Changed = result.Changed || clockSet
			return cli.Print(cmd, result, nil)
		},
	})
	f := c.Flags()
	f.StringVar(&flags.name, "node-name", "", "name of the node (default: nodeName in the configuration, or the host name)")
	cli.AliasFlag(c, "name", "node-name")
	f.BoolVar(&flags.force, "force", false, "join even if this host is already a node or its name appears to be in use")
	f.BoolVar(&flags.noStart, "no-start", false, "prepare everything, but do not enable and start noded")
	f.BoolVar(&flags.setClock, "set-clock", false, joinclock.FlagUsage)
	f.DurationVar(&flags.wait, "wait", 3*time.Minute, "how long to wait for the node to be Ready")
	f.StringVar(&flags.tokenFile, "token-file", "", jointoken.FileFlagUsage)
	f.StringSliceVar(&flags.ignoredChecks, "ignore-preflight-errors", nil, "names of preflight checks whose failure does not stop the join, such as networks,reachability")
	cli.CompleteFlag(c, "ignore-preflight-errors", cli.Values(ignorable...))
	cli.AddOutputFlag(c)
	return c
}

// join joins the cluster of line, which is TOKEN@HOST.
func (f joinFlags) join(ctx context.Context, line string, load func() (config.Config, error), progress io.Writer) (result joinResult, err error) {
	token, server, err := jointoken.Parse(line)
	if err != nil {
		return result, err
	}
	cfg, err := load()
	if err = errors.Join(err, cfg.Doubts, checkIgnorable(f.ignoredChecks)); err != nil {
		return result, err
	}
	if result.Node, err = nodeName(f.name, cfg); err != nil {
		return result, err
	}
	if err := daemon.Check(cfg); err != nil {
		return result, err
	}
	paths := bootstrap.Paths{Root: cfg.StateDir}
	_, trusted, _ := paths.LoadCA() // A host that has not joined trusts no CA.
	if token, err = jointoken.Resolve(ctx, token, server, trusted); err != nil {
		return result, err
	}
	joined := paths.JoinCompleted()
	var status daemon.Status
	o := bootstrap.Options{
		CheckHost: func(ctx context.Context, cluster bootstrap.Cluster) error {
			report := f.tolerate(daemon.Preflight{Config: cfg, Cluster: cluster}.ForJoin(ctx), joined)
			result.Warnings = report.With(health.StatusWarning)
			return enforcePreflight(report, progress)
		},
		Running: func(ctx context.Context) (_ bootstrap.Running, err error) {
			status, err = daemon.GetStatus(ctx)
			return bootstrap.Running{Changed: status.Changed, Absent: status.Absent, Problem: f.blockingProblem(status, joined)}, err
		},
		ToleratedPressure: f.toleratedPressure(joined),
		Token:             token, Server: server, NodeName: result.Node, Root: cfg.StateDir, Config: cfg.Dir, Force: f.force,
		CRIEndpoint: cfg.CRIEndpoint, CNIBinDirs: cfg.Network.CNIBinDirs, CNIConfDir: cfg.Network.CNIConfDir,
		SandboxImage: cfg.SandboxImage, CgroupDriver: cfg.CgroupDriver, OCIRuntime: cfg.OCIRuntime,
		APIAddress: cfg.APIAddress(), HealthAddress: cfg.HealthAddress(), ReadyTimeout: f.wait, Out: progress,
		OnChange: func() { result.Changed = true },
	}
	if !joined { // A node follows the site already, and checks each value against its pods.
		o.SaveSettings = func(ctx context.Context, api kubernetes.Interface) error {
			return siteconfignode.SaveForJoin(ctx, api, result.Node, cfg)
		}
	}
	if f.noStart {
		o.Unit = "-"
	}
	if err := bootstrap.Join(ctx, o); err != nil {
		return result, err
	}
	if timesync.Local().InstallChrony(ctx, "noded", progress) {
		result.Changed = true
	}
	remaining := toleratedProblems(status)
	result.Warnings = append(result.Warnings, remaining...)
	return result, remaining.Enforce(progress)
}

var ignorable = []string{"address", "apparmor", "cgroups", "containerd", "disk-space", "kernel", "networks", "reachability"}

// checkIgnorable validates the value of --ignore-preflight-errors.
func checkIgnorable(checks []string) error {
	for _, check := range checks {
		if !slices.Contains(ignorable, check) {
			return fmt.Errorf("--ignore-preflight-errors does not accept %q: use any of %s", check, strings.Join(ignorable, ", "))
		}
	}
	return nil
}

// tolerate turns the failures that must not stop this join into warnings. A host that has joined must always be able to
// renew its certificate. Whether a missing sandbox image can be pulled is known only after noded has tried.
func (f joinFlags) tolerate(report health.Report, joined bool) health.Report {
	for i, r := range report {
		if joined || r.Is(health.CheckSandboxImage) || slices.Contains(f.ignoredChecks, r.Check) {
			report[i] = r.Tolerated()
		}
	}
	return report
}

func enforcePreflight(report health.Report, progress io.Writer) error {
	var failed []string
	for _, r := range report.With(health.StatusFailed) {
		failed = append(failed, r.Check)
	}
	report.PrintAddress(progress)
	if err := report.Enforce(progress); err != nil {
		return fmt.Errorf("this host has not joined, because preflight checks failed (%s): %w", strings.Join(slices.Compact(failed), ", "), err)
	}
	return nil
}

// blockingProblem returns the problem in a status that makes the join fail if it lasts, or "".
func (f joinFlags) blockingProblem(s daemon.Status, joined bool) string {
	switch {
	case s.Sandbox != "" && !s.SandboxPending:
		return s.Sandbox
	case joined || slices.Contains(f.ignoredChecks, "reachability"):
		return ""
	}
	return s.Reachability.Problem()
}

func (f joinFlags) toleratedPressure(joined bool) []v1.NodeConditionType {
	switch {
	case joined:
		return []v1.NodeConditionType{v1.NodeDiskPressure, v1.NodeMemoryPressure, v1.NodePIDPressure}
	case slices.Contains(f.ignoredChecks, "disk-space"):
		return []v1.NodeConditionType{v1.NodeDiskPressure}
	}
	return nil
}

// toleratedProblems returns warnings for the problems that did not stop a join.
func toleratedProblems(s daemon.Status) (report health.Report) {
	const fix = "see `noded status`"
	for _, pressure := range s.Pressures {
		report = append(report, health.CheckPressure.Warn(pressure, fix))
	}
	if problem := s.Reachability.Problem(); problem != "" {
		report = append(report, health.CheckReachability.Warn(problem, fix))
	}
	return report
}

// nodeName returns the name under which this host joins. flag is the value of --node-name.
func nodeName(flag string, cfg config.Config) (string, error) {
	if flag != "" && cfg.NodeName != "" && flag != cfg.NodeName {
		return "", fmt.Errorf("--node-name %s contradicts nodeName %s in the configuration: give one of them", flag, cfg.NodeName)
	}
	if name := cmp.Or(flag, cfg.NodeName); name != "" {
		return name, nil
	}
	host, err := os.Hostname()
	if err != nil {
		return "", fmt.Errorf("read the host name: %w: give --node-name", err)
	}
	return strings.ToLower(host), nil
}
