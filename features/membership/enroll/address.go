package enroll

import (
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"

	"github.com/vishvananda/netlink"

	"github.com/tripod-cluster/tripod/dataplane/announce"
	"github.com/tripod-cluster/tripod/internal/host/rtnetlink"
)

// chooseAddress returns the address at which other hosts reach this one, and a phrase that says why it was chosen. In order
// of preference, it is the requested address, the address on the virtual IP's network, the source address of the route to
// remote (HOST:PORT, may be empty) or of the default route, or the host's only address.
func chooseAddress(requested, vip, remote string) (address netip.Addr, reason string, err error) {
	if requested != "" {
		if address, err = netip.ParseAddr(requested); err != nil {
			return address, "", fmt.Errorf("advertise address: %w", err)
		}
		return address, "set by --advertise or advertiseAddress", hasAddress(address)
	}
	all, err := addresses()
	if err == nil && len(all) == 0 { // a routed host has only /32 addresses
		all, err = globalAddresses()
	}
	if err != nil {
		return address, "", err
	}
	if vip != "" {
		v, err := netip.ParseAddr(vip)
		if err == nil {
			_, err = announce.Interface(v)
		}
		if err != nil {
			return address, "", fixableError{"vip: " + err.Error(), "set --vip to a free address of one of this host's networks"}
		}
		for _, p := range all {
			if p.Contains(v) && p.Addr() != v {
				return p.Addr(), "this host's address on the network of the virtual IP", nil
			}
		}
	}
	// Only a default route leads to the documentation addresses of RFC 5737 and RFC 3849.
	for _, route := range []struct{ to, name string }{{remote, "route to " + remote}, {"192.0.2.1:9", "default route"}, {"[2001:db8::1]:9", "IPv6 default route"}} {
		if route.to == "" {
			continue
		}
		if c, err := net.Dial("udp", route.to); err == nil { // sends nothing: asks the routing table
			a := c.LocalAddr().(*net.UDPAddr).AddrPort().Addr().Unmap()
			c.Close()
			if a.Is4() && !a.IsLoopback() || a.IsGlobalUnicast() {
				return lasting(a, all), "the source address of the " + route.name, nil
			}
		}
	}
	if len(all) == 1 {
		return all[0].Addr(), "this host's only address", nil
	}
	return address, "", fixableError{fmt.Sprintf("this host has the addresses %v", all), "use --advertise to choose the one that other hosts connect to"}
}

// lasting is the best of all in the network of a, where that is of IPv6: routes prefer temporary addresses, and new ones.
func lasting(a netip.Addr, all []netip.Prefix) netip.Addr {
	i := slices.IndexFunc(all, func(p netip.Prefix) bool {
		return p.Contains(a) || p.IsSingleIP() && netip.PrefixFrom(p.Addr(), 64).Contains(a)
	})
	if a.Is4() || i < 0 {
		return a
	}
	return all[i].Addr()
}

// addresses is globalAddresses without IPv4 /32 addresses, which are usually virtual or LoadBalancer IPs. An IPv6 /128 is
// a normal DHCPv6 address.
func addresses() ([]netip.Prefix, error) {
	all, err := globalAddresses()
	return slices.DeleteFunc(all, func(p netip.Prefix) bool { return p.Addr().Is4() && p.IsSingleIP() }), err
}

// globalAddresses returns the global addresses of this host's physical interfaces.
func globalAddresses() ([]netip.Prefix, error) {
	links, err := rtnetlink.List(netlink.LinkList)
	if err != nil {
		return nil, fmt.Errorf("list interfaces: %w", err)
	}
	var out []netip.Prefix
	for _, l := range links {
		n := l.Attrs().Name
		if l.Attrs().Flags&net.FlagLoopback != 0 || n == "cni0" || n == "docker0" || strings.HasPrefix(n, "tripod") || strings.HasPrefix(n, "veth") || strings.HasPrefix(n, "kube-") {
			continue
		}
		as, err := rtnetlink.List(func() ([]netlink.Addr, error) { return netlink.AddrList(l, netlink.FAMILY_ALL) })
		if err != nil {
			return nil, fmt.Errorf("list addresses of %s: %w", n, err)
		}
		for _, a := range rtnetlink.StableAddresses(as) {
			ip, _ := netip.AddrFromSlice(a.IP)
			ip = ip.Unmap()
			if ones, _ := a.Mask.Size(); ip.IsGlobalUnicast() {
				out = append(out, netip.PrefixFrom(ip, ones))
			}
		}
	}
	return out, nil
}

func hasAddress(a netip.Addr) error {
	all, err := addresses()
	if err != nil {
		return err
	}
	for _, p := range all {
		if p.Addr() == a.Unmap() {
			return nil
		}
	}
	// A routed host has its address as a /32, often on the loopback interface. addresses leaves those out.
	every, err := net.InterfaceAddrs()
	if err != nil {
		return fmt.Errorf("list this host's addresses: %w", err)
	}
	host := netip.PrefixFrom(a.Unmap(), a.Unmap().BitLen()).String()
	if a.IsGlobalUnicast() && slices.ContainsFunc(every, func(own net.Addr) bool { return own.String() == host }) {
		return nil
	}
	return fmt.Errorf("this host does not have the address %s (it has %v)", a, all)
}
