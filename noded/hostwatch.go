package noded

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"slices"
	"time"

	"github.com/tripod-cluster/tripod/networks"
	"github.com/tripod-cluster/tripod/nodeagent/bootstrap"
	"github.com/tripod-cluster/tripod/nodeagent/config"
	"github.com/tripod-cluster/tripod/noded/internal/feature"
)

const (
	addressCheckInterval  = 5 * time.Second
	capacityCheckInterval = 30 * time.Second
	peerDialTimeout       = time.Second
)

// watchPrimaryIP returns feature.ErrRestart when the detected primary IP is no longer the address from which the host
// reaches the API peers. The restart updates the Node, the serving certificate, the routes and the Service rules.
func (d *daemon) watchPrimaryIP(ctx context.Context) error {
	subnet := subnetOf(d.primaryIP)
	return d.node.RestartOnChange(ctx, addressCheckInterval, "this host's address", func() string {
		peers := d.node.Peers.Candidates()
		next := replacementAddress(d.config(), d.primaryIP, subnet, peers)
		if next.IsValid() && !d.announces(next) && anyPeerAnswers(ctx, peers) {
			return next.String()
		}
		return ""
	})
}

// announces reports whether ip is a LoadBalancer IP that this node holds.
func (d *daemon) announces(ip netip.Addr) bool {
	return d.l2Announcer != nil && slices.Contains(d.l2Announcer.Addresses(), ip)
}

// subnetOf returns the subnet of one of this host's addresses. If that is unknown, it returns the whole address space.
func subnetOf(ip netip.Addr) netip.Prefix {
	all, _ := net.InterfaceAddrs() // On error, the subnet is unknown.
	for _, a := range all {
		if p, err := netip.ParsePrefix(a.String()); err == nil && p.Addr() == ip {
			return p
		}
	}
	return netip.PrefixFrom(ip, 0)
}

// anyPeerAnswers reports whether one of the API peers (host:port) accepts a connection. While the cluster's network is
// down, the default route of another network leads towards the peers, and that network's address is no replacement.
func anyPeerAnswers(ctx context.Context, peers []string) bool {
	dialer := net.Dialer{Timeout: peerDialTimeout}
	return slices.ContainsFunc(peers, func(peer string) bool {
		conn, err := dialer.DialContext(ctx, "tcp", peer)
		if err == nil {
			_ = conn.Close() // Nothing was sent.
		}
		return err == nil
	})
}

// replacementAddress returns the address that the node should have in place of current, or the zero Addr if there is
// none. subnet is the subnet that current had.
func replacementAddress(c config.Config, current netip.Addr, subnet netip.Prefix, peers []string) netip.Addr {
	f := networks.FamilyOf(current)
	if set, _ := c.NodeIPs(); set[f].IsValid() { // checked when the file was read
		return netip.Addr{}
	}
	var sources []netip.Addr
	for _, peer := range peers {
		if source, err := sourceAddressForPeer(f, peer); err == nil {
			sources = append(sources, source)
		}
	}
	if slices.Contains(sources, current) {
		return netip.Addr{} // This is the usual case, and it needs no list of the host's addresses, which IPVS makes long.
	}
	var next netip.Addr
	for _, source := range sources {
		here, err := interfaceAddresses(source, f)
		if err != nil && isRoutedLoopbackAddress(source) && !isLocalAddress(current) {
			here, err = []netip.Prefix{netip.PrefixFrom(source, source.BitLen())}, nil
		}
		if err != nil || slices.ContainsFunc(here, func(p netip.Prefix) bool { return p.Addr() == current }) {
			return netip.Addr{}
		}
		// A virtual IP of the old subnet may be all that is left while the host has lost its own.
		usable := !subnet.Contains(source) && !isPeerAddress(source, peers) || subnet.IsSingleIP() ||
			slices.ContainsFunc(here, func(p netip.Prefix) bool { return !p.IsSingleIP() })
		if !next.IsValid() && len(here) > 0 && usable {
			next = addressForSource(source, here)
		}
	}
	return next
}

func isPeerAddress(ip netip.Addr, peers []string) bool {
	return slices.ContainsFunc(peers, func(peer string) bool {
		address, _ := netip.ParseAddrPort(peer) // A host name matches no address.
		return address.Addr() == ip
	})
}

// watchHostCapacity returns feature.ErrRestart when the host has gained or lost CPUs, memory, huge pages or disk space. Admission,
// the cgroups and the Node's status all use the capacity measured at startup.
func (d *daemon) watchHostCapacity(ctx context.Context) error {
	return d.node.RestartOnChange(ctx, capacityCheckInterval, "this host's capacity", d.agent.CapacityChange)
}

// refreshMachineIdentity records the identity of a repaired or reinstalled host, so that a later change of its address does
// not make it look like a clone. It returns when ctx ends.
func (d *daemon) refreshMachineIdentity(ctx context.Context) {
	if d.awaitNodeAddresses(ctx) != nil {
		return
	}
	if err := (bootstrap.Paths{Root: d.config().StateDir}).RefreshIdentity(); err != nil {
		d.node.Log.Warn("cannot record this machine's new identity", "err", err)
	}
	<-ctx.Done()
}

// watchSecondaryIP returns feature.ErrRestart when the host's address in the secondary IP family appears, changes or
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
		if err := d.node.RequestRestart("this host's secondary IP has changed", "addresses", now); errors.Is(err, feature.ErrRestart) {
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
