package rtnetlink

import (
	"cmp"
	"slices"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// StableAddresses returns the addresses that can identify a host, with the best of each IP family first.
//
// For IPv6, it excludes temporary addresses (RFC 8981), deprecated addresses such as virtual IPs, and addresses that
// failed duplicate address detection. Static addresses come before autoconfigured ones, whose order can change between
// boots. After that, older addresses come first; the kernel lists them last.
func StableAddresses(all []netlink.Addr) []netlink.Addr {
	var ipv4, ipv6 []netlink.Addr
	for _, a := range all {
		if a.IP.To4() != nil {
			ipv4 = append(ipv4, a)
		} else if a.Flags&(unix.IFA_F_TEMPORARY|unix.IFA_F_DEPRECATED|unix.IFA_F_DADFAILED) == 0 {
			ipv6 = append(ipv6, a)
		}
	}
	slices.Reverse(ipv6)
	staticRank := func(a netlink.Addr) int {
		if ones, bits := a.Mask.Size(); ones == bits { // A /128, such as one from keepalived, may move between hosts.
			return 0
		}
		return a.Flags & unix.IFA_F_PERMANENT
	}
	slices.SortStableFunc(ipv6, func(a, b netlink.Addr) int { return cmp.Compare(staticRank(b), staticRank(a)) })
	return append(ipv4, ipv6...)
}
