// Package pool defines the LoadBalancer address ranges and the annotations that the control plane and the nodes share,
// including the record of the addresses allocated to a Service.
package pool

import (
	"encoding/json"
	"fmt"
	"net/netip"
	"strings"
)

// Group is the API group of AddressPools and BGPPeers, and the prefix of the annotations of Services.
const Group = "network.tripod.dev"

const (
	// GivenKey is the Service annotation that lists the addresses allocated by this control plane, as comma-separated
	// ADDRESS@POOL[/WAY] entries. Nodes announce only these, so other load balancer implementations are not disturbed.
	GivenKey = Group + "/given"
	// AddressesKey is the annotation with which a Service requests specific addresses, separated by commas. Unlike
	// spec.loadBalancerIP, it can name both IP families.
	AddressesKey = Group + "/addresses"
	// PoolKey is the annotation with which a Service requests an AddressPool.
	PoolKey = Group + "/pool"
	// ShareKey is the annotation that lets Services with the same value share an address, on different ports.
	ShareKey = Group + "/share"
)

// Passwords is the Secret in kube-system that has the passwords of BGPPeers. Nodes may read it.
const Passwords = "bgp-passwords"

// Way is the announcement mode of an address: L2, BGP or both.
type Way string

// The announcement modes.
const (
	Segment Way = "" // by ARP or neighbour discovery, from one node
	BGP     Way = "bgp"
	Both    Way = "both"
)

// OnSegment reports whether the address is announced on the L2 network, by ARP or NDP.
func (w Way) OnSegment() bool { return w == Segment || w == Both }

// Routed reports whether the address is advertised by BGP.
func (w Way) Routed() bool { return w == BGP || w == Both }

// Allocation is an address allocated to a Service, with its pool and announcement mode.
type Allocation struct {
	Addr netip.Addr
	Pool string
	Way  Way
}

// FormatAllocations returns the value of the GivenKey annotation.
func FormatAllocations(all []Allocation) string {
	out := make([]string, len(all))
	for i, g := range all {
		out[i] = g.Addr.String() + "@" + g.Pool
		if g.Way != Segment {
			out[i] += "/" + string(g.Way)
		}
	}
	return strings.Join(out, ",")
}

// ParseAllocations parses the value of the GivenKey annotation, skipping invalid entries.
func ParseAllocations(s string) []Allocation {
	var out []Allocation
	for item := range strings.SplitSeq(s, ",") {
		addr, name, _ := strings.Cut(strings.TrimSpace(item), "@")
		if a, err := netip.ParseAddr(addr); err == nil && a.Zone() == "" {
			name, way, _ := strings.Cut(name, "/")
			out = append(out, Allocation{a.Unmap(), name, Way(way)})
		}
	}
	return out
}

// Range is an inclusive range of addresses of one IP family.
type Range struct{ First, Last netip.Addr }

// MarshalText writes the range as ParseRange reads it.
func (r Range) MarshalText() ([]byte, error) { return []byte(r.String()), nil }

// UnmarshalJSON reads a string by ParseRange.
func (r *Range) UnmarshalJSON(b []byte) error {
	var s string
	if err := json.Unmarshal(b, &s); err != nil {
		return fmt.Errorf("%s is not an address range: write it in quotes", b)
	}
	v, err := ParseRange(s)
	if err != nil {
		return err
	}
	*r = v
	return nil
}

func (r Range) String() string {
	if r.First == r.Last {
		return r.First.String()
	}
	return r.First.String() + "-" + r.Last.String()
}

// Contains tells whether the address is in the range.
func (r Range) Contains(a netip.Addr) bool {
	return a.BitLen() == r.First.BitLen() && r.First.Compare(a) <= 0 && a.Compare(r.Last) <= 0
}

// Without returns the parts of the range that lie outside network: zero, one or two ranges.
func (r Range) Without(network netip.Prefix) (left []Range) {
	from, to := network.Masked().Addr(), lastAddr(network)
	if to.Less(r.First) || r.Last.Less(from) { // This is also true if the IP families differ.
		return []Range{r}
	}
	if r.First.Less(from) {
		left = append(left, Range{r.First, from.Prev()})
	}
	if to.Less(r.Last) {
		left = append(left, Range{to.Next(), r.Last})
	}
	return left
}

// ParseRange reads "192.0.2.100-192.0.2.120", "192.0.2.128/28" or one address.
func ParseRange(s string) (Range, error) {
	s = strings.TrimSpace(s)
	bad := func(why string) (Range, error) {
		return Range{}, fmt.Errorf("%q is not an address range: %s (write 192.0.2.100-192.0.2.120, 192.0.2.128/28 or 192.0.2.7)", s, why)
	}
	var r Range
	if strings.Contains(s, "/") {
		p, err := netip.ParsePrefix(s)
		if err != nil || p.Addr().Is4In6() {
			return bad("invalid CIDR")
		}
		r = Range{p.Masked().Addr(), lastAddr(p)}
	} else {
		from, to, both := strings.Cut(s, "-")
		if !both {
			to = from
		}
		var err1, err2 error
		r.First, err1 = netip.ParseAddr(strings.TrimSpace(from))
		r.Last, err2 = netip.ParseAddr(strings.TrimSpace(to))
		if err1 != nil || err2 != nil || r.First.Zone() != "" || r.Last.Zone() != "" {
			return bad("invalid IP address")
		}
		r.First, r.Last = r.First.Unmap(), r.Last.Unmap()
	}
	switch {
	case r.First.BitLen() != r.Last.BitLen():
		return bad("it mixes IPv4 and IPv6")
	case r.Last.Less(r.First):
		return bad("it ends before it begins")
	}
	for _, a := range []netip.Addr{r.First, r.Last} {
		if a.IsUnspecified() || a.IsLoopback() || a.IsMulticast() || a.IsLinkLocalUnicast() || a == netip.AddrFrom4([4]byte{255, 255, 255, 255}) {
			return bad(a.String() + " is not a routable unicast address")
		}
	}
	return r, nil
}

// lastAddr is the last address of a network.
func lastAddr(p netip.Prefix) netip.Addr {
	b := p.Masked().Addr().AsSlice()
	for i := p.Bits(); i < len(b)*8; i++ {
		b[i/8] |= 0x80 >> (i % 8)
	}
	a, _ := netip.AddrFromSlice(b)
	return a
}

// FromConfigurationKey is the annotation with which 0.2.0 marks the pool that it resets to the leader's loadBalancerAddresses.
// Whoever changes a pool's addresses removes it, so that the change outlasts a leader of that release.
const FromConfigurationKey = Group + "/from-configuration"
