package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/tripod-cluster/tripod/controlplane/peer"
	"github.com/tripod-cluster/tripod/controlplane/upgrade"
	"github.com/tripod-cluster/tripod/internal/journal"
	"github.com/tripod-cluster/tripod/upkeep"
)

func askUpgrade(ctx context.Context, id string) (p upgrade.Progress, err error) {
	err = peer.NewAdmin(peer.AdminSocket).Call(ctx, http.MethodGet, "/v1/upgrade?id="+id, nil, (*upgrade.Sent)(&p))
	return p, err
}

// tellUpgrade begins one, or says a word about one, and watches what comes of it.
func tellUpgrade(c *cobra.Command, path string, request any) error {
	var p upgrade.Progress
	if err := peer.NewAdmin(peer.AdminSocket).Call(c.Context(), http.MethodPost, "/v1/upgrade"+path, request, (*upgrade.Sent)(&p)); err != nil {
		return err
	}
	return watchUpgrade(c.Context(), c.OutOrStdout(), p)
}

func upgradeCommand() *cobra.Command {
	var q upgrade.Request
	var noReboot bool
	c := &cobra.Command{
		Use: "upgrade", Short: "Take every host to the newest packages of the supply", Args: cobra.NoArgs,
		Long: "upgrade looks whether it will work, takes a snapshot, and goes peer by peer, then node by node.\nIt stops at the first trouble. The cluster does it: this command only watches, and when it is run\nagain, it goes on with the upgrade that is under way.",
		RunE: func(c *cobra.Command, _ []string) error {
			p, err := askUpgrade(c.Context(), "")
			switch {
			case err != nil:
				return err
			case p.Open() && c.Flags().NFlag() > 0 && !sameRequest(c, q, p.Request):
				return errors.New("another upgrade is under way: `controld upgrade` goes on with it; see `controld upgrade status`")
			case p.Open():
				return tellUpgrade(c, "/resume?"+url.Values{"skip": q.Skip}.Encode(), nil)
			}
			q.Reboot = q.System && !noReboot
			if !c.Flags().Changed("drain") {
				q.Drain = q.Reboot
			}
			return tellUpgrade(c, "", q)
		},
	}
	f := c.Flags()
	f.StringVar(&q.To, "to", "", "version of the packages (default: the highest in the supply)")
	f.BoolVar(&q.Check, "check", false, "only look whether it would work")
	f.BoolVar(&q.Drain, "drain", false, "cordon each node and evict its pods before its turn (default: where hosts are rebooted)")
	f.BoolVar(&q.System, "system", false, "upgrade the hosts' other packages instead, and reboot each host that gets any")
	f.BoolVar(&noReboot, "no-reboot", false, "with --system: reboot none")
	f.StringSliceVar(&q.Skip, "skip", nil, "nodes that are left as they are")
	c.AddCommand(upgradeStatusCommand())
	for word, short := range map[string]string{
		"back":   "Take the hosts back to the packages that they had before the last upgrade",
		"pause":  "Stop when the host whose turn it is has had it",
		"cancel": "End an upgrade that has stopped, and leave the hosts as they are",
	} {
		sub := &cobra.Command{Use: word, Short: short, Args: cobra.NoArgs, RunE: func(c *cobra.Command, _ []string) error {
			err := tellUpgrade(c, "/"+word+"?"+url.Values{"skip": q.Skip}.Encode(), nil)
			if word == "pause" && errors.Is(err, errStopped) {
				return nil
			}
			return err
		}}
		if word == "back" {
			sub.Flags().AddFlag(f.Lookup("skip"))
		}
		c.AddCommand(sub)
	}
	return c
}

// sameRequest tells whether the flags that were given are those of the upgrade that is under way.
func sameRequest(c *cobra.Command, q, runs upgrade.Request) bool {
	for flag, same := range map[string]bool{"to": q.To == runs.To, "check": q.Check == runs.Check, "drain": q.Drain == runs.Drain, "no-reboot": !runs.Reboot} {
		if c.Flags().Changed(flag) && !same {
			return false
		}
	}
	return q.System == runs.System || !c.Flags().Changed("system")
}

func upgradeStatusCommand() *cobra.Command {
	var output string
	c := &cobra.Command{
		Use: "status", Short: "Show how far the last upgrade is", Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			p, err := askUpgrade(c.Context(), "")
			if err != nil {
				return err
			}
			return printer(c, output, p, func(w io.Writer) error {
				if p.ID == "" {
					_, err := fmt.Fprintln(w, "there has been no upgrade")
					return err
				}
				fmt.Fprintln(w, stageOf(p.Plan))
				for _, why := range p.Waits {
					fmt.Fprintln(w, "  "+why)
				}
				return outcome(w, p.Plan)
			})
		},
	}
	c.Flags().StringVarP(&output, "output", "o", "", "json")
	return c
}

// goal says where a plan leads.
func goal(p upgrade.Plan) string {
	switch {
	case p.Back:
		return "the earlier packages"
	case p.System:
		return "the system's updates"
	}
	return p.To
}

func stageOf(p upgrade.Plan) string {
	h, _ := p.Current()
	turn := fmt.Sprintf("[%d/%d] %s: ", p.At+1, len(p.Hosts), h)
	if p.Held && p.Runs() {
		return turn + "waiting until the other peers are healthy"
	}
	return map[upgrade.Stage]string{
		upgrade.Look:     "looking whether every host can take " + goal(p),
		upgrade.Snapshot: "taking a snapshot",
		upgrade.Drain:    turn + "draining",
		upgrade.Install:  turn + "installing " + goal(p),
		upgrade.Reboot:   turn + "rebooting",
		upgrade.Settle:   turn + "waiting until the cluster is well",
		upgrade.Done:     "done",
	}[p.Stage]
}

// watchUpgrade prints each stage until the plan ends or stops. The peer of this host is away for some of that.
func watchUpgrade(ctx context.Context, out io.Writer, p upgrade.Progress) error {
	began, said, told := time.Now(), "", time.Now()
	noted := map[string]bool{} // a warning is of use while the upgrade runs, not only at its end
	for id := strings.TrimSuffix(p.ID, "-back"); p.Runs(); {
		for _, n := range p.Notes {
			if !noted[n] {
				noted[n] = true
				fmt.Fprintf(out, "note: %s\n", n)
			}
		}
		if now := stageOf(p.Plan); now != said {
			said, told = now, time.Now()
			fmt.Fprintf(out, "%4.0fs %s\n", time.Since(began).Seconds(), now)
		} else if time.Since(told) > 30*time.Second && len(p.Waits) > 0 {
			told = time.Now()
			fmt.Fprintf(out, "%4.0fs   %s\n", time.Since(began).Seconds(), p.Waits[0])
		}
		select {
		case <-ctx.Done():
			return errors.New("the upgrade goes on by itself: `controld upgrade` watches it again, `controld upgrade pause` stops it")
		case <-time.After(200 * time.Millisecond):
		}
		if now, err := askUpgrade(ctx, p.ID); err != nil {
			p.Waits = []string{err.Error()}
		} else if strings.HasPrefix(now.ID, id) {
			p = now
		} else if now.Runs() && p.Stage != upgrade.Look {
			return errors.New("it has ended, and somebody has begun another upgrade: see `controld upgrade status`")
		}
	}
	p.Notes = slices.DeleteFunc(p.Notes, func(n string) bool { return noted[n] })
	return outcome(out, p.Plan)
}

var errStopped = errors.New("the upgrade has stopped")

// outcome says how a plan has ended, if it has.
func outcome(out io.Writer, p upgrade.Plan) error {
	if p.Snapshot != "" && !p.Back {
		fmt.Fprintf(out, "the snapshot from before is %s\n", p.Snapshot)
	}
	for _, n := range p.Notes {
		fmt.Fprintf(out, "note: %s\n", n)
	}
	why := "\n- " + strings.Join(p.Stopped, "\n- ")
	switch {
	case p.Runs():
	case p.Stopped != nil && p.Stage == upgrade.Look:
		return codeError{fmt.Errorf("nothing has been changed, since this would stop it:%s", why), exitDegraded}
	case p.Stopped != nil:
		return codeError{fmt.Errorf("%w after %d of %d turns; the hosts behind are untouched:%s\n`controld upgrade` tries again, `controld upgrade back` undoes it", errStopped, p.At, len(p.Hosts), why), exitDegraded}
	case slices.Contains(p.Notes, upgrade.CancelledNote):
	case len(p.Hosts) == 0:
		fmt.Fprintf(out, "nothing to do: the hosts have %s\n", goal(p))
	case p.Check:
		for _, h := range p.Hosts {
			fmt.Fprintf(out, "%s would change %s\n", h, strings.Join(slices.Sorted(maps.Keys(h.Before)), " "))
		}
		fmt.Fprintln(out, "nothing is known that would stop it")
	case p.At >= len(p.Hosts):
		fmt.Fprintf(out, "the hosts have %s\n", goal(p))
		if len(p.Skip) > 0 {
			fmt.Fprintf(out, "skipped: %s\n", strings.Join(p.Skip, ", "))
		}
	}
	return nil
}

func upkeepCommand() *cobra.Command {
	return &cobra.Command{
		Use: "upkeep", Short: "Set apt up and install as the cluster wishes; controld-upkeep.service runs it", Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			return upkeep.Agent{Place: upkeep.Place{Daemon: "controld"}, Log: journal.New(nil), Serves: func(ctx context.Context) error {
				s, err := peer.NewAdmin(peer.AdminSocket).Status(ctx)
				if err == nil && !s.Ready {
					err = errors.New("it waits for " + s.Waiting)
				}
				return err
			}}.Run(c.Context())
		},
	}
}
