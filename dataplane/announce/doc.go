// Package announce assigns virtual IPs to an interface of this host and announces them on the L2 network by ARP or NDP.
//
// An address is added with a short kernel lifetime and renewed periodically (IFA_CACHEINFO, rtnetlink(7)). If the
// holder hangs or is killed, the kernel removes the address when the lifetime expires, so the host stops attracting
// clients. An orderly release removes it immediately.
//
// Holder holds a single address, the control plane's virtual IP. Callers with many addresses use its building blocks:
// Put, Remove and Conn. Both IP families behave alike; arp.go and ndp.go have the packet formats.
//
// The package needs CAP_NET_ADMIN to add addresses and CAP_NET_RAW to announce them.
package announce
