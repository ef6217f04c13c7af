package rtnetlink

import (
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// Passing tells whether an address of IPv6 is none to know a host by: a temporary one (RFC 8981), one that is not to be
// used for new connections, as virtual addresses are, or one that another host has.
func Passing(a netlink.Addr) bool {
	return a.IP.To4() == nil && a.Flags&(unix.IFA_F_TEMPORARY|unix.IFA_F_DEPRECATED|unix.IFA_F_DADFAILED) != 0
}
