package announce

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/tripod-cluster/tripod/internal/host/rtnetlink"
)

// ErrNoNetwork is wrapped by the error of Interface if no interface is on a subnet that contains the address.
var ErrNoNetwork = errors.New("no interface of this host has a network that contains the address")

// Interface finds the link whose network contains addr, as Host.Interface does. The error names the
// networks that this host has.
func Interface(addr netip.Addr) (netlink.Link, error) {
	addr = addr.Unmap()
	h, err := readHost(addr.Is6())
	if err != nil {
		return nil, err
	}
	return h.Interface(addr)
}

func netlinkAddr(addr netip.Addr) *netlink.Addr {
	addr = addr.Unmap()
	bits := addr.BitLen()
	a := &netlink.Addr{IPNet: &net.IPNet{IP: addr.AsSlice(), Mask: net.CIDRMask(bits, bits)}}
	if addr.Is6() {
		// Skip duplicate address detection, because the previous holder may still have the address for a moment. Add no
		// prefix route, because it would outlive the address.
		a.Flags = unix.IFA_F_NODAD | unix.IFA_F_NOPREFIXROUTE
	}
	return a
}

// maxLifetime distinguishes addresses added by Put from DHCP leases, which are renewed long before so little time
// remains. IPv6 has no address labels, and releases of Tripod differ in whether they mark the address deprecated.
const maxLifetime = time.Minute

// Put adds addr to an interface, or renews it there. The kernel removes it after lifetime, which counts in whole
// seconds and is a minute at most, unless it is renewed.
func Put(link netlink.Link, addr netip.Addr, lifetime time.Duration) error {
	a := netlinkAddr(addr)
	a.ValidLft, a.PreferedLft = int(lifetime/time.Second), int(lifetime/time.Second)
	if addr.Unmap().Is6() {
		// A deprecated address accepts traffic but is not selected as the source for outgoing connections or
		// masquerading (RFC 6724 section 5, rule 3). IPv4 prefers the subnet's primary address anyway.
		a.PreferedLft = 0
	}
	if err := netlink.AddrReplace(link, a); err != nil {
		return fmt.Errorf("add address %s to %s: %w", addr, link.Attrs().Name, err)
	}
	return nil
}

// Remove removes addr from an interface and reports whether it was present.
func Remove(link netlink.Link, addr netip.Addr) (had bool, err error) {
	err = netlink.AddrDel(link, netlinkAddr(addr))
	if errors.Is(err, unix.EADDRNOTAVAIL) {
		return false, nil
	}
	if err != nil {
		return true, fmt.Errorf("remove address %s from %s: %w", addr, link.Attrs().Name, err)
	}
	return true, nil
}

// Has reports whether addr is on an interface because Put added it (put) or because it is part of the host's own
// configuration (own). A nil link checks all interfaces.
func Has(link netlink.Link, addr netip.Addr) (put, own bool, err error) {
	all, err := rtnetlink.List(func() ([]netlink.Addr, error) { return netlink.AddrList(link, netlink.FAMILY_ALL) })
	if err != nil {
		where := "this host"
		if link != nil {
			where = link.Attrs().Name
		}
		return false, false, fmt.Errorf("list addresses of %s: %w", where, err)
	}
	for _, a := range all {
		if !a.IP.Equal(addr.AsSlice()) {
			continue
		}
		if isManagedVIP(*a.IPNet, a.ValidLft, a.Flags) {
			put = true
		} else { // It has a subnet prefix, is permanent, or is a DHCP lease.
			own = true
		}
	}
	return put, own, nil
}
