package noded

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"slices"
	"time"

	"github.com/tripod-cluster/tripod/networks"
	"github.com/tripod-cluster/tripod/nodeagent/bootstrap"
)

// errRestart makes noded exit cleanly so that systemd restarts it. Components read the cluster CIDRs and the node IPs
// only at startup, and a restart does not affect pods.
var errRestart = errors.New("noded is restarting")

// knownNetworks returns the cluster CIDRs at startup, from the saved file or else from a peer. A node from the first
// release has no file and falls back to the defaults, which it has always used. If the file is damaged, the node does
// not guess, because rules for the wrong CIDRs would disconnect its pods.
func knownNetworks(paths bootstrap.Paths, peers []string, fetch func() (networks.Networks, error)) (networks.Networks, error) {
	n, loadErr := paths.LoadNetworks()
	if loadErr == nil {
		return n, nil
	}
	n, err := fetch()
	if err == nil {
		return n, nil
	}
	if !errors.Is(loadErr, fs.ErrNotExist) && !errors.Is(err, bootstrap.ErrNetworksUnsupported) {
		return n, fmt.Errorf("%w; %w: noded starts when a peer answers, or with a copy of that file from another node", loadErr, err)
	}
	return defaultNetworks(peers), nil
}

// defaultNetworks returns the default CIDRs for the IP family of the peers.
func defaultNetworks(peers []string) networks.Networks {
	family := networks.IPv4
	for _, p := range peers {
		if a, err := netip.ParseAddrPort(p); err == nil {
			if family = networks.FamilyOf(a.Addr()); family == networks.IPv4 {
				break
			}
		}
	}
	return networks.Default(family)
}

// addressConflicts describes each host address that is inside the pod or Service CIDRs. This can happen on a host that
// joins after the CIDRs were chosen.
func addressConflicts(n networks.Networks, own []netip.Addr) (problems []string) {
	for _, a := range own {
		if n.Pods.Contains(a) || n.Services.Contains(a) {
			problems = append(problems, fmt.Sprintf("this host's address %s is inside the cluster's CIDRs (%s): change the host's address", a, n))
		}
	}
	return problems
}

// watchNetworks returns errRestart when the cluster CIDRs differ from those that this process uses. It checks at
// startup and on every ServiceCIDR change, because the default ServiceCIDR changes when the networks grow.
func (d *daemon) watchNetworks(ctx context.Context) error {
	changed, err := d.watchServiceCIDRs(ctx)
	if err != nil {
		return err
	}
	for pause := time.Second; ; {
		var retry <-chan time.Time
		switch err := d.refreshNetworks(ctx); {
		case errors.Is(err, errRestart):
			return err
		case err == nil:
			pause = time.Second
		default:
			if ctx.Err() == nil && pause > 10*time.Second && !errors.Is(err, bootstrap.ErrNetworksUnsupported) {
				d.log.Warn("cannot refresh the cluster CIDRs; using the last known ones", "err", err)
			}
			retry, pause = time.After(pause), min(2*pause, time.Minute)
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-changed:
		case <-retry:
		}
	}
}

func (d *daemon) refreshNetworks(ctx context.Context) error {
	cfg := d.config()
	paths := bootstrap.Paths{Root: cfg.StateDir}
	fetched, err := bootstrap.AskNetworks(ctx, d.kube.CoreV1().RESTClient())
	if err != nil {
		return err
	}
	if saved, err := paths.LoadNetworks(); err != nil || !saved.Equal(fetched) {
		if err := paths.SaveNetworks(fetched); err != nil {
			return err
		}
	}
	d.lastReportedCIDRs.Store(&fetched)
	if fetched.With(cfg.Networks()).Equal(d.startupCIDRs) {
		return nil
	}
	return d.requestRestart("the cluster CIDRs have changed", "networks", fetched.String())
}

// requestRestart returns errRestart, or the configuration error if noded.yaml would make the next start fail.
func (d *daemon) requestRestart(why string, args ...any) error {
	if _, _, err := d.checkConfigForNextStart(); err != nil {
		return err
	}
	d.log.Info(why+": restarting noded; pods keep running", args...)
	return errRestart
}

// watchSecondaryIP returns errRestart when the host's address in the secondary IP family appears, changes or
// disappears. Routers may assign it a few seconds after boot, and other nodes route pod traffic to it.
func (d *daemon) watchSecondaryIP(ctx context.Context) error {
	t := time.NewTicker(10 * time.Second)
	defer t.Stop()
	second := secondaryIPTracker{ips: d.nodeIPs}
	for {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-t.C:
		}
		now, err := secondaryIPs(d.config(), d.primaryIP)
		if err != nil || !second.nodeIPsOutdated(now) {
			continue
		}
		if err := d.requestRestart("this host's secondary IP has changed", "addresses", now); errors.Is(err, errRestart) {
			return err
		}
	}
}

// secondaryIPTracker compares the node IPs in use with the host's current addresses in the secondary IP family.
type secondaryIPTracker struct {
	ips                  []netip.Addr
	checksWithoutAddress int // consecutive checks that found no address
}

func (w *secondaryIPTracker) nodeIPsOutdated(now []netip.Addr) bool {
	if len(now) > 0 {
		w.checksWithoutAddress = 0
		return !slices.Contains(now, w.ips[len(w.ips)-1])
	}
	w.checksWithoutAddress++
	return len(w.ips) > 1 && w.checksWithoutAddress >= 3 // an interface loses its address briefly while it is reconfigured
}

// podNetworkWarnings describes each pod network of which this process uses only a part.
func podNetworkWarnings(used, cluster networks.Ranges) (warnings []string) {
	for _, p := range used {
		if whole := cluster.Of(networks.FamilyOf(p.Addr())); whole != p && cluster.Covers(p) {
			warnings = append(warnings, fmt.Sprintf("this node uses the pod network %s, but the cluster's is %s, so it treats the other pods as external: remove clusterCIDR from noded.yaml if it is set, and restart noded", p, whole))
		}
	}
	return warnings
}
