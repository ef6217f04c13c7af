package rtnetlink

import (
	"cmp"
	"slices"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// Lasting are those of the kernel's list that a host may be known by, the best of each family first.
//
// Of IPv6 that is no temporary one (RFC 8981), none that is not to be used for new connections, as virtual addresses are,
// and none that another host has. What an operator has set comes before what a router gave, which may be there first at
// one boot and not at the next; then the older one, which the kernel lists last.
func Lasting(all []netlink.Addr) []netlink.Addr {
	var four, six []netlink.Addr
	for _, a := range all {
		if a.IP.To4() != nil {
			four = append(four, a)
		} else if a.Flags&(unix.IFA_F_TEMPORARY|unix.IFA_F_DEPRECATED|unix.IFA_F_DADFAILED) == 0 {
			six = append(six, a)
		}
	}
	slices.Reverse(six)
	set := func(a netlink.Addr) int {
		if ones, bits := a.Mask.Size(); ones == bits { // such as keepalived's, which moves
			return 0
		}
		return a.Flags & unix.IFA_F_PERMANENT
	}
	slices.SortStableFunc(six, func(a, b netlink.Addr) int { return cmp.Compare(set(b), set(a)) })
	return append(four, six...)
}
