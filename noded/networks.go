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

// errAgain ends noded in order, for systemd to start it again: every part takes the networks and this host's addresses
// once, and a restart is what no pod notices.
var errAgain = errors.New("noded starts again")

// knownNetworks are the cluster's as far as this node knows at its start. A node of the first release was never told,
// and ran with the defaults. One whose note is damaged does not guess: rules for other networks would cut its pods off.
func knownNetworks(paths bootstrap.Paths, peers []string, ask func() (networks.Networks, error)) (networks.Networks, error) {
	n, unread := paths.LoadNetworks()
	if unread == nil {
		return n, nil
	}
	n, err := ask()
	if err == nil {
		return n, nil
	}
	if !errors.Is(unread, fs.ErrNotExist) && !errors.Is(err, bootstrap.ErrUntold) {
		return n, fmt.Errorf("%w; %w: noded starts when a peer answers, or with a copy of that file from another node", unread, err)
	}
	family := networks.IPv4
	for _, p := range peers {
		if a, err := netip.ParseAddrPort(p); err == nil {
			if family = networks.FamilyOf(a.Addr()); family == networks.IPv4 {
				break
			}
		}
	}
	return networks.Default(family), nil
}

// amid names the addresses of this host that lie in the cluster's networks, which a host that joins later may have.
func amid(n networks.Networks, own []netip.Addr) (problems []string) {
	for _, a := range own {
		if n.Pods.Contains(a) || n.Services.Contains(a) {
			problems = append(problems, fmt.Sprintf("this host's address %s lies in the cluster's networks (%s): give it another", a, n))
		}
	}
	return problems
}

// followNetworks ends with errAgain when the cluster has other networks than this process runs with. It asks at the start,
// and when a ServiceCIDR changes: that of the API's own does when the cluster gains a family.
func (d *daemon) followNetworks(ctx context.Context) error {
	changed, err := d.watchServiceCIDRs(ctx)
	if err != nil {
		return err
	}
	for pause := time.Second; ; {
		var retry <-chan time.Time
		switch err := d.learnNetworks(ctx); {
		case errors.Is(err, errAgain):
			return err
		case err == nil:
			pause = time.Second
		default:
			if ctx.Err() == nil && pause > 10*time.Second && !errors.Is(err, bootstrap.ErrUntold) {
				d.log.Warn("this node goes on with the networks that it knows", "err", err)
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

func (d *daemon) learnNetworks(ctx context.Context) error {
	cfg := d.config()
	paths := bootstrap.Paths{Root: cfg.StateDir}
	told, err := bootstrap.AskNetworks(ctx, d.kube.CoreV1().RESTClient())
	if err != nil {
		return err
	}
	if kept, err := paths.LoadNetworks(); err != nil || !kept.Equal(told) {
		if err := paths.KeepNetworks(told); err != nil {
			return err
		}
	}
	d.told.Store(&told)
	if told.With(cfg.Networks()).Equal(d.nets) {
		return nil
	}
	return d.again("the cluster's networks have changed", "networks", told.String())
}

// again returns errAgain, unless the next start would fail for what somebody has left in noded.yaml.
func (d *daemon) again(why string, args ...any) error {
	if _, _, err := d.next(); err != nil {
		return err
	}
	d.log.Info(why+": noded starts again, pods live on", args...)
	return errAgain
}

// followAddress ends with errAgain when this host has got an address of the cluster's second family, another one, or has
// lost it: routers give theirs some seconds after a boot, and other nodes send to this one's pods by it.
func (d *daemon) followAddress(ctx context.Context) error {
	t := time.NewTicker(10 * time.Second)
	defer t.Stop()
	second := secondWatch{ips: d.ips}
	for {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-t.C:
		}
		now, err := secondAddresses(d.config(), d.ip)
		if err != nil || !second.outdated(now) {
			continue
		}
		if err := d.again("this host's second address has changed", "addresses", now); errors.Is(err, errAgain) {
			return err
		}
	}
}

// secondWatch compares the addresses that a process runs with to those that its host has of the second family.
type secondWatch struct {
	ips     []netip.Addr
	without int // looks in a row that found none
}

func (w *secondWatch) outdated(now []netip.Addr) bool {
	if len(now) > 0 {
		w.without = 0
		return !slices.Contains(now, w.ips[len(w.ips)-1])
	}
	w.without++
	return len(w.ips) > 1 && w.without >= 3 // a link that is set up anew lacks it for a moment
}
