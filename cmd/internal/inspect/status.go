package inspect

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/api/operation"
	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/cmd/internal/cli"
)

// StatusCommand returns the command status.
func (p Program) StatusCommand() *cobra.Command {
	c := cli.Reporting(&cobra.Command{
		Use:   "status",
		Short: "Show the health of the cluster",
		Long: `Show the peers, leader, nodes and snapshots as this peer sees them, and report
each problem with its code, severity, start time and next step. Also warn,
without changing the exit code, if the loss of one host would stop something
that has more than one replica, if a PVC is running out of space, or if a
workload stays unavailable or keeps crashing.

Exit codes:
  0  the cluster is healthy
  1  the command failed
  2  a problem needs attention, or a check got no answer
  3  this peer is starting, or is running but not serving` + p.StatusHelp,
		Example: p.examples(`  PROGRAM status
  PROGRAM status -o json`),
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			st, err := p.Source.Status(c.Context())
			if err != nil {
				return err
			}
			addHostLossWarnings(c.Context(), p.Source, &st)
			health.Sort(st.Health)
			if err := cli.Print(c, st, func(w io.Writer) error { return PrintStatus(w, st) }); err != nil {
				return err
			}
			return StatusError(st)
		},
	})
	return c
}

// StatusError returns the problems in st with the exit code for them, or nil if there are none.
func StatusError(st peer.Status) error {
	problems := health.SiteProblems(st.Health)
	if st.Ready && len(problems) == 0 {
		return nil
	}
	code := cli.ExitDegraded
	if !st.Ready {
		code = cli.ExitNotReady
		// The reason for the exit code comes first.
		if i := slices.IndexFunc(problems, func(w health.Warning) bool { return w.Code == health.PeerNotServing }); i > 0 {
			problems = slices.Concat(problems[i:i+1], problems[:i], problems[i+1:])
		}
	}
	return cli.Exit(code, errors.New(strings.TrimSuffix(health.Format("", problems), "\n")))
}

// PrintAdvice prints the messages of the warnings that have the given code.
func PrintAdvice(out io.Writer, prefix string, warnings []health.Warning, code health.Code) {
	for _, w := range warnings {
		if w.Code == code {
			fmt.Fprintln(out, prefix+health.Printable(w.Message))
		}
	}
}

// leaderHoldsVIP reports whether the leader can be named as the holder of the virtual IP. Only the leader knows the state
// of that task. A follower assumes it while it is ready itself, because an unready leader would hand over to it.
func leaderHoldsVIP(st peer.Status) bool {
	notHeld := func(task peer.DutyStatus) bool { return task.Name == "virtual-address" && !task.Healthy }
	return st.Leader != "" && st.Ready && !slices.ContainsFunc(st.Duties, notHeld)
}

// PrintStatus prints a status as text, without the problems that StatusError returns.
func PrintStatus(out io.Writer, st peer.Status) error {
	state := "serving"
	if !st.Ready {
		state = "waiting for " + st.Waiting
	}
	vip := ""
	if st.Cluster.VIP != "" {
		vip = ", virtual address " + st.Cluster.VIP
		if leaderHoldsVIP(st) {
			vip += " at " + st.Leader
		}
	}
	// What it waits for may be a sentence or two: nothing follows it on its line.
	fmt.Fprintf(out, "%s (%s): %s\nterm %d, revision %d, services %s, pods %s%s\n\n", st.Name, st.Address, state, st.Term, st.Revision, st.Cluster.ServiceCIDR, st.Cluster.ClusterCIDR, vip)
	if err := PrintPeers(out, st.Peers); err != nil {
		return err
	}
	PrintAdvice(out, "note: ", st.Health, health.EvenVoterCount)
	printSnapshots(out, st.Snapshots)
	printBackup(out, st.Backup, time.Now())
	if s := st.Supply; s != nil && s.Packages+s.Images > 0 {
		fmt.Fprintf(out, "supply: %s, %s, %s; room for %s\n", cli.Plural(s.Packages, "package"), cli.Plural(s.Images, "image"), cli.Mebibytes(s.Used), cli.Mebibytes(s.Room))
	}
	PrintAdvice(out, "note: ", st.Health, health.VersionMismatch)
	if st.Encryption != nil {
		for _, r := range st.Encryption.Rules {
			fmt.Fprintf(out, "encrypted at rest: %s\n", r)
		}
	}
	PrintSecurityStatus(out, st.Security)
	for _, o := range st.Operations {
		fmt.Fprintf(out, "operation: %s\n", o)
	}
	printRestores(out, st)
	for _, code := range []health.Code{health.SiteWorkWaiting, health.NodeSettingsPending, health.NodeSettingsOverridden} {
		PrintAdvice(out, "note: ", st.Health, code)
	}
	PrintAdvice(out, "note: ", st.Health, health.TimeNoSource)
	if !slices.ContainsFunc(st.Operations, func(o operation.Status) bool { return o.Kind == operation.Readdress }) {
		PrintAdvice(out, "note: ", st.Health, health.ReaddressPlanned)
	}
	PrintAdvice(out, "note: ", st.Health, health.PodsNotRunning)
	PrintAdvice(out, "note: ", st.Health, health.NotificationsOff)
	printHostLossWarnings(out, st.HostLoss)
	PrintAdvice(out, "", st.Health, health.RecoveryKeyMissing)
	t := cli.NewTable(out)
	fmt.Fprintln(t, "\nNODE\tADDRESS\tREADY\tREASON")
	for _, n := range st.Nodes {
		reasons := append([]string{n.Reason}, slices.Sorted(maps.Keys(n.Short))...)
		if n.SwitchedOff {
			reasons[0] = "SwitchedOff"
		}
		if n.Unreachable != "" && !n.SwitchedOff {
			reasons = append(reasons, "Unreachable")
		}
		fmt.Fprintf(t, "%s\t%s\t%s\t%s\n", n.Name, n.Address, n.Ready, strings.Join(reasons, ", "))
	}
	if err := t.Flush(); err != nil {
		return err
	}
	return printTenantWarnings(out, st.Health)
}

// printTenantWarnings comes last, so that a long list of nodes does not hide them.
func printTenantWarnings(out io.Writer, warnings []health.Warning) error {
	ofTenants := slices.DeleteFunc(slices.Clone(warnings), func(w health.Warning) bool { return !w.IsTenant() })
	if len(ofTenants) == 0 {
		return nil
	}
	_, err := fmt.Fprint(out, "\n", health.Format("warning: ", ofTenants))
	return err
}
