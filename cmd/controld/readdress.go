package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/cmd/internal/cli"
	"github.com/tripod-cluster/tripod/features/membership/enroll"
	"github.com/tripod-cluster/tripod/features/readdress/addressmap"
	readdresspeer "github.com/tripod-cluster/tripod/features/readdress/peer"
	"github.com/tripod-cluster/tripod/features/readdress/readdressapi"
	"github.com/tripod-cluster/tripod/features/security/kubeconfig"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

// restartWait is how long `controld readdress` waits for a daemon that does not respond and may only be restarting.
const restartWait = 30 * time.Second

type readdressOptions struct {
	cancel bool
	wait   time.Duration
}

func readdressCommand() *cobra.Command {
	var o readdressOptions
	c := cli.Disruptive(&cobra.Command{
		Use:   "readdress [OLD=NEW...]",
		Short: "Change the IP addresses of a peer or of the whole site",
		Long: `Move peers, nodes, the virtual IP and load balancers to new IP addresses. OLD
and NEW are addresses, CIDRs or ranges of equal size. A narrower mapping
overrides a wider one. No data is lost, and no host has to join again.

Run the command on one peer, before or after you change the hosts' network
configuration. It needs no quorum. Each host switches when it has its new
address in place of the old one, also if it boots later.

If the command is interrupted, the change continues. Without arguments, the
command shows the progress, and the objects that you must change yourself.`,
		Example: `  controld readdress 192.0.2.13=192.0.2.23
  controld readdress 192.0.2.0/24=198.51.100.0/24 --dry-run
  controld readdress`,
		ValidArgsFunction: cli.Values(),
		Args:              cobra.ArbitraryArgs,
		RunE: func(c *cobra.Command, mapping []string) error {
			if err := o.validate(mapping, cli.DryRun(c)); err != nil {
				return err
			}
			return o.run(c, mapping)
		},
	})
	c.Flags().BoolVar(&o.cancel, "cancel", false, "cancel the last change, also if some hosts have moved")
	c.Flags().DurationVar(&o.wait, "wait", 5*time.Minute, "how long to wait for the change to complete")
	cli.AddOutputFlag(c)
	return c
}

func readdressFilesCommand(f *flags) *cobra.Command {
	return cli.Service(&cobra.Command{
		Use:   "readdress-files",
		Short: "Update this peer's files after an address change",
		Long: `Write the new addresses to controld.yaml and this peer's kubeconfigs, and
give controld.service the capabilities for a virtual IP only if it has one.
controld-readdress.service runs this command.`,
		Example: "  controld readdress-files",
		Args:    cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			cfg, err := f.load()
			if err != nil {
				return err
			}
			if err := enroll.SyncVIPGrant(c.Context(), cfg); err != nil {
				return err
			}
			return readdresspeer.UpdateFiles(cfg, f.config, peer.AdminKubeconfig, kubeconfig.BreakGlassPath)
		},
	})
}

func (o readdressOptions) validate(mapping []string, dryRun bool) error {
	switch {
	case o.wait <= 0:
		return errors.New("--wait must be positive, such as 10m")
	case o.cancel && len(mapping) > 0:
		return errors.New("--cancel cannot be combined with a mapping")
	case dryRun && len(mapping) == 0 && !o.cancel:
		return errors.New("--dry-run needs a mapping, such as 192.0.2.0/24=198.51.100.0/24")
	case len(mapping) == 0:
		return nil
	}
	_, err := addressmap.Parse(mapping)
	return err
}

func (o readdressOptions) run(c *cobra.Command, mapping []string) (err error) {
	ctx := c.Context()
	var status readdressapi.ReaddressStatus
	switch {
	case o.cancel:
		plan := cli.Plan{
			Preview: func(out io.Writer) error { return previewReaddressCancellation(ctx, out) },
			Effects: "This cancels the last address change. Each host that has moved switches back when it has its previous address again.",
		}
		if proceed, err := cli.Confirm(c, plan); !proceed {
			return err
		}
		status, err = callWhileRestarting(ctx, readdressapi.CancelReaddressRoute, hostapi.None{})
	case len(mapping) == 0:
		status, err = hostapi.Call(ctx, admin, readdressapi.ReaddressStatusRoute, readdressapi.ReaddressQuery{Manual: true})
	default:
		if proceed, err := cli.Confirm(c, cli.Plan{Preview: func(io.Writer) error { return previewReaddress(c, mapping) }}); !proceed {
			return err
		}
		status, err = callWhileRestarting(ctx, readdressapi.ReaddressRoute, readdressapi.ReaddressRequest{Mapping: mapping})
	}
	if err != nil {
		return err
	}
	// A peer that does not answer may be restarting at its new address.
	mayHaveMoved := func(c readdressapi.AddressChange) bool {
		return c.State == readdressapi.AddressUnreachable && c.From != c.To
	}
	if len(mapping) > 0 && (status.Phase != readdressapi.ReaddressPlanned || slices.ContainsFunc(status.Changes, mayHaveMoved)) {
		if status.Phase != readdressapi.ReaddressComplete {
			_, _ = fmt.Fprint(c.ErrOrStderr(), formatAddressChanges(status))
		}
		if status, err = awaitReaddress(ctx, admin, o.wait, c.ErrOrStderr()); err != nil {
			return err
		}
	}
	return cli.Print(c, status, func(w io.Writer) error {
		_, err := fmt.Fprintln(w, formatAddressChanges(status)+o.summary(status))
		return err
	})
}

func previewReaddress(c *cobra.Command, mapping []string) error {
	status, err := callWhileRestarting(c.Context(), readdressapi.ReaddressRoute, readdressapi.ReaddressRequest{Mapping: mapping, DryRun: true})
	if err != nil {
		return err
	}
	return cli.PrintPreview(c, status, cli.Text("%s", formatAddressChanges(status)))
}

func previewReaddressCancellation(ctx context.Context, out io.Writer) error {
	status, err := hostapi.Call(ctx, admin, readdressapi.ReaddressStatusRoute, readdressapi.ReaddressQuery{})
	if err != nil {
		return cli.PreviewUnavailable(err)
	}
	_, err = fmt.Fprint(out, formatAddressChanges(status))
	return err
}

// callWhileRestarting repeats a request while controld is down, because an address change may be restarting it.
func callWhileRestarting[Request any](ctx context.Context, route hostapi.Route[Request, readdressapi.ReaddressStatus], request Request) (status readdressapi.ReaddressStatus, err error) {
	for attempts := cli.Watch(io.Discard, time.Second); attempts.Next(ctx); {
		status, err = hostapi.Call(ctx, admin, route, request)
		_, disconnected := errors.AsType[*url.Error](err)
		if !disconnected && !errors.Is(err, peer.ErrNotRunning) || attempts.Elapsed() >= restartWait {
			break
		}
	}
	return status, err
}

// awaitReaddress returns the final status once every reachable host is done. controld may restart meanwhile.
func awaitReaddress(ctx context.Context, admin *peer.Admin, limit time.Duration, out io.Writer) (final readdressapi.ReaddressStatus, err error) {
	polling, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	shown, lastActivity := "controld to respond", time.Now()
	for progress := cli.Watch(out, time.Second); progress.Next(polling); {
		waiting := "hosts that are unreachable or still have their old address"
		switch status, err := hostapi.Call(polling, admin, readdressapi.ReaddressStatusRoute, readdressapi.ReaddressQuery{}); {
		case polling.Err() != nil:
			continue
		case err != nil:
			waiting, lastActivity = "controld to restart on this host", time.Now()
		case status.Phase == readdressapi.ReaddressInProgress:
			waiting, lastActivity = health.Printable(status.Waiting), time.Now()
		case status.Phase == readdressapi.ReaddressComplete || time.Since(lastActivity) > restartWait:
			return hostapi.Call(ctx, admin, readdressapi.ReaddressStatusRoute, readdressapi.ReaddressQuery{Manual: true})
		}
		shown = waiting
		progress.Show("waiting for " + waiting)
	}
	return final, fmt.Errorf("stopped waiting for %s: the change continues, and `controld readdress` shows its progress", shown)
}

func formatAddressChanges(status readdressapi.ReaddressStatus) string {
	var text strings.Builder
	if len(status.Changes) > 0 {
		table := cli.NewTable(&text, "KIND", "NAME", "OLD", "NEW", "STATE")
		for _, c := range status.Changes {
			cells := []string{c.Kind, c.Name, c.From, c.To, strings.TrimSuffix(string(c.State)+": "+c.Problem, ": ")}
			for i := range cells {
				cells[i] = health.Printable(cells[i])
			}
			_, _ = fmt.Fprintln(table, strings.Join(cells, "\t"))
		}
		_ = table.Flush() // A strings.Builder does not fail.
		text.WriteString("\n")
	}
	if len(status.Manual) > 0 {
		text.WriteString("Check these yourself, because they are not changed automatically:\n")
		for _, line := range status.Manual {
			text.WriteString("  " + health.Printable(line) + "\n")
		}
		text.WriteString("\n")
	}
	for _, note := range status.Notes {
		text.WriteString(health.Printable(note) + "\n")
	}
	return text.String()
}

func (o readdressOptions) summary(status readdressapi.ReaddressStatus) string {
	const outside = "\nUpdate DNS records, /etc/hosts, firewalls and copies of kubeconfigs that name the old addresses."
	switch {
	case o.cancel && status.Phase == readdressapi.ReaddressNone:
		return "The planned address change is cancelled."
	case status.Cancelled && status.Phase == readdressapi.ReaddressComplete:
		return "The address change is cancelled, and all hosts are back at their previous addresses."
	case status.Cancelled && status.Phase == readdressapi.ReaddressInProgress && !o.cancel:
		return "The address change is cancelled. The return is waiting for " + health.Printable(status.Waiting) + "."
	case status.Cancelled:
		return "The address change is cancelled. Each host that has moved switches back when it has its previous address again.\n`controld readdress` shows the progress."
	case status.Phase == readdressapi.ReaddressPlanned:
		return "The address change is planned. Each host switches when it has its new address in place of the old one."
	case status.Phase == readdressapi.ReaddressInProgress:
		return "The address change is waiting for " + health.Printable(status.Waiting) + "."
	case status.Phase == readdressapi.ReaddressPartial:
		return "The cluster serves at its new addresses. The remaining hosts follow when they are reachable at theirs." + outside
	case status.Phase == readdressapi.ReaddressComplete:
		return "The address change is complete." + outside
	}
	return "No address change has been requested. See `controld readdress --help`."
}
