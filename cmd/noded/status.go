package main

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"k8s.io/component-base/version"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/cmd/internal/cli"
	"github.com/tripod-cluster/tripod/cmd/noded/daemon"
	"github.com/tripod-cluster/tripod/nodeagent/bootstrap"
	"github.com/tripod-cluster/tripod/nodeagent/config"
)

func statusCommand(load func() (config.Config, error)) *cobra.Command {
	c := cli.Reporting(&cobra.Command{
		Use:   "status",
		Short: "Show the health of this node",
		Long: `Show the node's API peer, container runtime, pods, Services and certificates,
and report each problem with its code, severity, start time and next step.

Exit codes:
  0  the node is healthy
  1  the node has problems, or the command failed
  2  this host has not joined a cluster, or noded is not running`,
		Example: `  noded status
  noded status -o json`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			s, err := daemon.GetStatus(cmd.Context())
			if err != nil && !errors.Is(err, fs.ErrPermission) && !daemon.IsNotRunning(err) {
				return fmt.Errorf("noded is running, but its state is unknown: %w: try again, and see `journalctl -u noded`", err)
			}
			if err != nil {
				var causes []string
				s, causes = offline(load, err)
				s.Health = append(health.FromMessages(health.NodedNotRunning, s.Node, causes...), s.CertificateProblems(time.Now())...)
			}
			problems := s.Problems()
			result := struct {
				daemon.Status
				Problems []string `json:"problems"`
			}{s, problems}
			if err := cli.Print(cmd, result, func(w io.Writer) error { printStatus(w, s); return nil }); err != nil {
				return err
			}
			switch {
			case !s.Running:
				return exitCode(2)
			case len(problems) > 0:
				return exitCode(1)
			}
			return nil
		},
	})
	return c
}

// offline says what the disk tells of a node whose noded does not answer.
func offline(load func() (config.Config, error), cause error) (daemon.Status, []string) {
	s := daemon.Status{Version: version.Get().GitVersion, Ready: "Unknown"}
	if errors.Is(cause, fs.ErrPermission) {
		return s, []string{"only root may query noded: use sudo"}
	}
	cfg, err := load()
	if err != nil {
		return s, []string{err.Error()}
	}
	paths := bootstrap.Paths{Root: cfg.StateDir}
	pair, err := paths.LoadClient()
	if err != nil {
		if errors.Is(err, fs.ErrNotExist) {
			return s, []string{bootstrap.MissingStateError(cfg.StateDir, cfg.Dir).Error()}
		}
		return s, []string{err.Error()}
	}
	s.Joined, s.ClientCert = true, pair.Leaf.NotAfter
	s.Node, _ = bootstrap.NodeName(pair)
	if serving, err := bootstrap.LoadPair(paths.ServingCert()); err == nil {
		s.ServingCert = serving.Leaf.NotAfter
	}
	if err := paths.CloneError(); err != nil {
		return s, []string{err.Error()}
	}
	return s, []string{"noded is not running: run `systemctl enable --now noded`, and see `journalctl -u noded`"}
}

func printStatus(out io.Writer, s daemon.Status) {
	w := cli.NewTable(out)
	row := func(k, format string, args ...any) { fmt.Fprintf(w, "%s\t%s\n", k, fmt.Sprintf(format, args...)) }
	if s.Node != "" {
		row("node", "%s (%s)", s.Node, orDash(cmp.Or(strings.Trim(fmt.Sprint(s.IPs), "[]"), s.IP)))
	}
	row("version", "%s", s.Version)
	if s.Running {
		row("ready", "%s", s.Ready)
		row("API peer", "%s (known: %v)", orDash(s.Peer), s.Peers)
		row("runtime", "%s", orDash(s.Runtime))
		if len(s.Swaps) > 0 {
			row("swap", "%s: %s", strings.Join(s.Swaps, ", "), bootstrap.SwapAdvice())
		}
		row("pods", "%d running of %d, from %s", s.PodsRunning, s.Pods, orDash(cmp.Or(strings.Join(s.PodCIDRs, " "), s.PodCIDR)))
		if s.Networks.CheckComplete() == nil {
			row("networks", "%s", s.Networks)
		}
		printDiskPoolRows(s.Pools, row)
		row("services", "%d by %s, %d in error", s.Services, s.ProxyMode, s.ServicesBad)
		if len(s.Balancers) > 0 {
			row("load balancers", "%s", strings.Trim(fmt.Sprint(s.Balancers), "[]"))
		}
		for _, r := range s.Routers {
			row("BGP", "%s", r)
		}
		if len(s.Silent) > 0 {
			row("silent hosts", "%s: this node sends no new connections to their pods", strings.Join(s.Silent, ", "))
		}
		if p := s.Policies; p.Pods > 0 {
			row("network policies", "%d isolate %d pods", p.Policies, p.Pods)
		}
		if n := s.Policies.Note; n != "" {
			row("note", "%s", n)
		}
	}
	if len(s.Changed) > 0 && s.Configuration == "" { // else a restart is the last thing to do
		row("configuration", "changed in the file but not yet in effect: %s: run `systemctl restart noded`; pods keep running", strings.Join(s.Changed, ", "))
		if slices.Contains(s.Changed, "ociRuntime") {
			row("note", "ociRuntime takes effect only after `noded join`: run `controld token` on a peer for the command")
		}
	}
	if s.Joined {
		row("certificates", "client until %s, serving until %s", daemon.FormatTime(s.ClientCert), daemon.FormatTime(s.ServingCert))
	}
	w.Flush()
	fmt.Fprint(out, health.Format("! ", health.Problems(s.Health)), health.Format("warning: ", health.Advice(s.Health)))
	if len(s.Health) == 0 {
		fmt.Fprintln(out, "all is well")
	}
}

func orDash(s string) string {
	if s == "" {
		return "-"
	}
	return s
}
