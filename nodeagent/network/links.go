package network

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"syscall"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/tripod-cluster/tripod/internal/host/rtnetlink"
	"github.com/tripod-cluster/tripod/internal/host/sysctl"
)

// findUplink finds the interface that has the node's address.
func findUplink(ip netip.Addr) (uplink, error) {
	addrs, err := addresses(nil)
	if err != nil {
		return uplink{}, err
	}
	for _, a := range addrs {
		p, ok := prefixOf(a.IPNet)
		if !ok || p.Addr() != ip {
			continue
		}
		l, err := netlink.LinkByIndex(a.LinkIndex)
		if err != nil {
			return uplink{}, fmt.Errorf("look for the interface that has the node's address %s: %w", ip, err)
		}
		if !usable(a) {
			return uplink{}, fmt.Errorf("the node's address %s is not usable yet, or another machine has it too: see `ip address show %s`", ip, l.Attrs().Name)
		}
		onLink, err := segment(p, a.LinkIndex)
		up := uplink{name: l.Attrs().Name, index: l.Attrs().Index, mtu: l.Attrs().MTU, ip: ip, onLink: onLink}
		if l.Attrs().Flags&net.FlagLoopback != 0 { // its MTU says nothing about the network
			up.mtu = 1500
		}
		return up, err
	}
	return uplink{}, fmt.Errorf("no interface of this host has the node's address %s: restore the address, or correct nodeIP if it is set in the configuration; without nodeIP, noded adopts a new address automatically", ip)
}

// segment is the network around an address of a link. DHCPv6 gives addresses without one: routers tell it, as a route.
func segment(p netip.Prefix, link int) (netip.Prefix, error) {
	if p.Addr().Is4() || !p.IsSingleIP() {
		return p.Masked(), nil
	}
	routes, err := listRoutes(netlink.FAMILY_V6, &netlink.Route{LinkIndex: link}, netlink.RT_FILTER_OIF)
	for _, r := range routes {
		if dst, ok := prefixOf(r.Dst); ok && r.Gw == nil && dst.Bits() >= 64 && !dst.IsSingleIP() && dst.Contains(p.Addr()) {
			return dst, nil
		}
	}
	return p, err
}

// usable tells whether the kernel sends from an address: not while it looks for duplicates, or if it found one.
func usable(a netlink.Addr) bool { return a.Flags&unix.IFA_F_TENTATIVE == 0 }

// addresses lists the addresses of a link, or of all for nil.
func addresses(l netlink.Link) ([]netlink.Addr, error) {
	list, err := rtnetlink.List(func() ([]netlink.Addr, error) { return netlink.AddrList(l, netlink.FAMILY_ALL) })
	if err != nil {
		of := "all interfaces"
		if l != nil {
			of = l.Attrs().Name
		}
		return nil, fmt.Errorf("list addresses of %s: %w", of, err)
	}
	return list, nil
}

func prefixOf(n *net.IPNet) (netip.Prefix, bool) {
	if n == nil {
		return netip.Prefix{}, false
	}
	a, ok := netip.AddrFromSlice(n.IP)
	ones, _ := n.Mask.Size()
	return netip.PrefixFrom(a.Unmap(), ones), ok
}

func ipNet(p netip.Prefix) *net.IPNet {
	return &net.IPNet{IP: p.Addr().AsSlice(), Mask: net.CIDRMask(p.Bits(), p.Addr().BitLen())}
}

// indexes remembers the numbers of links by their names.
type indexes map[string]int

// of is -1 for a link that is missing.
func (x indexes) of(name string) int {
	if x[name] == 0 {
		x[name] = -1
		if l, err := netlink.LinkByName(name); err == nil {
			x[name] = l.Attrs().Index
		}
	}
	return x[name]
}

// makeBridge has a bridge be there and up; mac, unless nil, is for a new one.
func makeBridge(name string, mac net.HardwareAddr, v6 bool) (netlink.Link, error) {
	l, err := netlink.LinkByName(name)
	if errors.As(err, &netlink.LinkNotFoundError{}) {
		attrs := netlink.NewLinkAttrs()
		attrs.Name, attrs.HardwareAddr = name, mac
		if err := netlink.LinkAdd(&netlink.Bridge{LinkAttrs: attrs}); err != nil && !errors.Is(err, syscall.EEXIST) {
			return nil, fmt.Errorf("make the bridge %s: %w", name, err)
		}
		l, err = netlink.LinkByName(name)
	}
	if err != nil {
		return nil, fmt.Errorf("look for %s: %w", name, err)
	}
	return l, setUp(l, v6)
}

// setUp has a link of ours be up, and with v6 fit for IPv6.
func setUp(l netlink.Link, v6 bool) error {
	if v6 {
		if _, err := new(sysctl.Enforcer).Enforce(linkIPv6Sysctls(l.Attrs().Name)...); err != nil {
			return err
		}
	}
	if l.Attrs().Flags&net.FlagUp == 0 {
		if err := netlink.LinkSetUp(l); err != nil {
			return fmt.Errorf("set %s up: %w", l.Attrs().Name, err)
		}
	}
	return nil
}

// removeLink removes a link, if it is there.
func removeLink(name string) error {
	l, err := netlink.LinkByName(name)
	if errors.As(err, &netlink.LinkNotFoundError{}) {
		return nil
	}
	if err == nil {
		err = netlink.LinkDel(l)
	}
	if err != nil {
		return fmt.Errorf("remove %s: %w", name, err)
	}
	return nil
}

// address is one that is of use at once: nobody else gives addresses out on our links.
func address(p netip.Prefix) netlink.Addr {
	a := netlink.Addr{IPNet: ipNet(p)}
	if p.Addr().Is6() {
		a.Flags = unix.IFA_F_NODAD
	}
	return a
}

// onlyAddresses gives the link these addresses, and no other but IPv6's link-local ones.
func onlyAddresses(l netlink.Link, want []netlink.Addr) error {
	have, err := addresses(l)
	if err != nil {
		return err
	}
	for _, h := range have {
		if slices.ContainsFunc(want, h.Equal) || h.IP.To4() == nil && h.IP.IsLinkLocalUnicast() {
			continue
		}
		if err := netlink.AddrDel(l, &h); err != nil && !errors.Is(err, syscall.EADDRNOTAVAIL) {
			return fmt.Errorf("remove address %s of %s: %w", h.IPNet, l.Attrs().Name, err)
		}
	}
	for _, w := range want {
		if slices.ContainsFunc(have, w.Equal) {
			continue
		}
		if err := netlink.AddrAdd(l, &w); err != nil && !errors.Is(err, syscall.EEXIST) {
			return fmt.Errorf("give %s the address %s: %w", l.Attrs().Name, w.IPNet, err)
		}
	}
	return nil
}
