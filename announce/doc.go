// Package announce has an address on an interface of this host, and tells the machines of the segment where it is.
//
// The address is added with a short kernel lifetime that is renewed (IFA_CACHEINFO, rtnetlink(7)): a holder that hangs
// or is killed loses it when the lifetime ends, without anybody's help, so that it cannot keep clients. Who gives it up
// in order removes it at once.
//
// Holder has one address for as long as its caller says: the control plane's virtual address. Put, Remove and a Wire are
// what it is made of, for who has many. Both families behave alike; arp.go and ndp.go have their packets.
//
// It needs CAP_NET_ADMIN for the address and CAP_NET_RAW for the announcements.
package announce
