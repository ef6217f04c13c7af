package announce

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"sync/atomic"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/tripod-cluster/tripod/internal/host/rtnetlink"
)

// ipvsDevice has the addresses of all Services in IPVS mode. They are not the host's own.
const ipvsDevice = "kube-ipvs0"

// Network is a network that is directly attached to an interface of this host.
type Network struct {
	Prefix netip.Prefix
	Link   netlink.Link
}

// Host is the network configuration of this host at one moment.
type Host struct {
	Networks []Network
	// Addresses are the host's own externally usable addresses, excluding those added by Put and temporary IPv6
	// addresses.
	Addresses []netip.Addr

	ipvsLinkIndex int
}

// Running reports whether an interface was up and had a link when it was read.
func Running(link netlink.Link) bool { return link.Attrs().RawFlags&unix.IFF_RUNNING != 0 }

// HasLink reports whether an interface currently has a carrier. It returns true for a deleted interface, because the
// next operation on that interface reports the error.
func HasLink(link netlink.Link) bool {
	now, err := netlink.LinkByIndex(link.Attrs().Index)
	return err != nil || Running(now)
}

// ReadHost reads the networks and addresses of the calling thread's network namespace.
func ReadHost() (*Host, error) { return readHost(true) }

// readHost skips the routing table, which can be large, unless IPv6 networks are wanted.
func readHost(ipv6Routes bool) (*Host, error) {
	list, err := rtnetlink.List(netlink.LinkList)
	if err != nil {
		return nil, fmt.Errorf("list interfaces: %w", err)
	}
	h, links := &Host{}, map[int]netlink.Link{}
	for _, l := range list {
		if l.Attrs().Name == ipvsDevice {
			h.ipvsLinkIndex = l.Attrs().Index
			continue
		}
		links[l.Attrs().Index] = l
	}
	attach := func(index int, network *net.IPNet) {
		ip, _ := netip.AddrFromSlice(network.IP)
		ones, bits := network.Mask.Size()
		linkLocal6 := ip.Unmap().Is6() && ip.IsLinkLocalUnicast() // every interface has that network
		n := Network{netip.PrefixFrom(ip.Unmap(), ones).Masked(), links[index]}
		if n.Link != nil && n.Link.Attrs().Flags&net.FlagLoopback == 0 && ones != bits && !linkLocal6 && !slices.Contains(h.Networks, n) {
			h.Networks = append(h.Networks, n)
		}
	}
	addrs, err := rtnetlink.List(func() ([]netlink.Addr, error) { return netlink.AddrList(nil, netlink.FAMILY_ALL) })
	if err != nil {
		return nil, fmt.Errorf("list addresses of this host: %w", err)
	}
	for _, a := range addrs {
		ip, _ := netip.AddrFromSlice(a.IP)
		if ip = ip.Unmap(); links[a.LinkIndex] == nil || isManagedVIP(*a.IPNet, a.ValidLft, a.Flags) {
			continue
		}
		attach(a.LinkIndex, a.IPNet)
		temporary := ip.Is6() && a.Flags&unix.IFA_F_TEMPORARY != 0
		if ip.IsGlobalUnicast() && a.Scope != unix.RT_SCOPE_HOST && !temporary {
			h.Addresses = append(h.Addresses, ip)
		}
	}
	if !ipv6Routes {
		return h, nil
	}
	// A DHCPv6 address implies no on-link prefix (RFC 5942). The prefixes come from router advertisements, as routes.
	routes, err := rtnetlink.List(func() ([]netlink.Route, error) { return netlink.RouteList(nil, netlink.FAMILY_V6) })
	if err != nil {
		return nil, fmt.Errorf("list routes: %w", err)
	}
	for _, r := range routes {
		learned := r.Protocol == unix.RTPROT_RA || r.Protocol == unix.RTPROT_KERNEL
		if learned && r.Gw == nil && r.Dst != nil && r.Dst.IP.IsGlobalUnicast() {
			attach(r.LinkIndex, r.Dst)
		}
	}
	return h, nil
}

// Interface finds the interface with the most specific network that contains addr. Among several it prefers one that has
// a link. The error wraps ErrNoNetwork and names the networks that the host has.
func (h *Host) Interface(addr netip.Addr) (netlink.Link, error) {
	var best Network
	var have []string
	for _, n := range h.Networks {
		switch {
		case !n.Prefix.Contains(addr):
			have = append(have, n.Prefix.String()+" on "+n.Link.Attrs().Name)
		case best.Link == nil, n.Prefix.Bits() > best.Prefix.Bits(), n.Prefix == best.Prefix && Running(n.Link) && !Running(best.Link):
			best = n
		}
	}
	if best.Link == nil {
		return nil, fmt.Errorf("%w %s (it has %v)", ErrNoNetwork, addr, have)
	}
	return best.Link, nil
}

// isManagedVIP reports whether an address of an interface looks like one that Put added.
func isManagedVIP(a net.IPNet, validSeconds, flags int) bool {
	ones, bits := a.Mask.Size()
	brief := time.Duration(validSeconds)*time.Second <= maxLifetime
	return ones == bits && brief && (a.IP.To4() != nil || flags&unix.IFA_F_NODAD != 0)
}

// HostWatcher reads the host's network configuration and signals changes of it. The zero value is ready to use.
type HostWatcher struct {
	lastSnapshot atomic.Pointer[Host]
}

// Read is ReadHost. Watch ignores interfaces that had no network at the last Read, such as those of pods.
func (w *HostWatcher) Read() (*Host, error) {
	h, err := ReadHost()
	if err == nil {
		w.lastSnapshot.Store(h)
	}
	return h, err
}

// Watch calls changed whenever Read may have a new result, until ctx ends. changed must not block.
func (w *HostWatcher) Watch(ctx context.Context, changed func()) {
	var lastBridgeUpdate string
	rtnetlink.Watch(ctx, rtnetlink.Watcher{
		Began: func() { lastBridgeUpdate = ""; changed() },
		Link: func(u netlink.LinkUpdate) {
			// The kernel repeats the state of a bridge for each pod that joins or leaves it.
			if b, ok := u.Link.(*netlink.Bridge); ok {
				update := fmt.Sprintln(u.Header.Type, b.Index, b.Name, b.RawFlags, b.OperState, b.HardwareAddr, b.MTU, b.MasterIndex)
				if update == lastBridgeUpdate {
					return
				}
				lastBridgeUpdate = update
			}
			h := w.lastSnapshot.Load()
			if h == nil || slices.ContainsFunc(h.Networks, func(n Network) bool { return n.Link.Attrs().Index == int(u.Index) }) {
				changed()
			}
		},
		Addr: func(u netlink.AddrUpdate) {
			h := w.lastSnapshot.Load()
			ofServices := h != nil && u.LinkIndex == h.ipvsLinkIndex || isManagedVIP(u.LinkAddress, u.ValidLft, u.Flags)
			if !ofServices && !u.LinkAddress.IP.IsLinkLocalUnicast() {
				changed()
			}
		},
	})
}
