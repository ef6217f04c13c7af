package node

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"slices"
	"time"

	v1 "k8s.io/api/core/v1"
	"k8s.io/client-go/tools/cache"

	"github.com/tripod-cluster/tripod/api/networks"
	"github.com/tripod-cluster/tripod/internal/host/delay"
	"github.com/tripod-cluster/tripod/nodeagent/bootstrap"
	"github.com/tripod-cluster/tripod/nodeagent/config"
	"github.com/tripod-cluster/tripod/nodeagent/feature"
)

const (
	addressCheckInterval = 5 * time.Second
	peerDialTimeout      = time.Second
)

// watchPrimaryIP returns feature.ErrRestart when the detected primary IP is no longer the address from which the host
// reaches the API peers. The restart updates the Node, the serving certificate, the routes and the Service rules.
func (m *Manager) watchPrimaryIP(ctx context.Context, announced func() []netip.Addr) error {
	subnet := subnetOf(m.IPs[0])
	return m.Node.RestartOnChange(ctx, addressCheckInterval, "this host's address", func() string {
		peers := m.Node.Peers.Candidates()
		next := replacementAddress(m.Node.Config(), m.IPs[0], subnet, peers)
		if next.IsValid() && !slices.Contains(announced(), next) && anyPeerAnswers(ctx, peers) {
			return next.String()
		}
		return ""
	})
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
		if err != nil && isRoutedLoopbackAddress(source) && !IsLocalAddress(current) {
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

// refreshMachineIdentity records the identity of a repaired or reinstalled host, so that a later change of its address does
// not make it look like a clone. It returns when ctx ends.
func (m *Manager) refreshMachineIdentity(ctx context.Context) {
	if m.AwaitNodeAddresses(ctx) != nil {
		return
	}
	if err := (bootstrap.Paths{Root: m.Node.Config().StateDir}).RefreshIdentity(); err != nil {
		m.Node.Log.Warn("cannot record this machine's new identity", "err", err)
	}
	<-ctx.Done()
}

// watchSecondaryIP returns feature.ErrRestart when the host's address in the secondary IP family appears, changes or
// disappears. Routers may assign it a few seconds after boot, and other nodes route pod traffic to it.
func (m *Manager) watchSecondaryIP(ctx context.Context) error {
	t := time.NewTicker(10 * time.Second)
	defer t.Stop()
	second := secondaryIPTracker{ips: m.IPs}
	for {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-t.C:
		}
		now, err := secondaryIPs(m.Node.Config(), m.IPs[0])
		if err != nil || !second.nodeIPsOutdated(now) {
			continue
		}
		if err := m.Node.RequestRestart("this host's secondary IP has changed", "addresses", now); errors.Is(err, feature.ErrRestart) {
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

// AwaitNodeAddresses blocks until the Node status lists the node IPs. The control plane compares them with the
// addresses in the serving certificate request.
func (m *Manager) AwaitNodeAddresses(ctx context.Context) error {
	inf := m.Node.Informers.Core().V1().Nodes()
	if !cache.WaitForCacheSync(ctx.Done(), inf.Informer().HasSynced) {
		return ctx.Err()
	}
	isReported := func() bool {
		n, err := inf.Lister().Get(m.Node.Name)
		if err != nil {
			return false
		}
		last := m.IPs[len(m.IPs)-1].String() // all addresses are written in one update
		return slices.ContainsFunc(n.Status.Addresses, func(a v1.NodeAddress) bool { return a.Address == last })
	}
	if !delay.Until(ctx, time.Second, isReported) {
		return ctx.Err()
	}
	return nil
}
