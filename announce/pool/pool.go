// Package pool is what control plane and nodes say to each other about the addresses of load balancers: the ranges that
// they come from, and how a Service shows which ones it was given.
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
	// GivenKey has, on a Service, the addresses that this control plane gave it, each as ADDRESS@POOL[/WAY], with
	// commas between them. Nodes announce those and no others, so that somebody else's load balancer is left alone.
	GivenKey = Group + "/given"
	// AddressesKey has the addresses that a Service asks for, with commas between them; of more than one family, or in
	// place of spec.loadBalancerIP.
	AddressesKey = Group + "/addresses"
	// PoolKey has the pool that a Service asks for.
	PoolKey = Group + "/pool"
	// ShareKey allows Services that have the same value there to have one address, with other ports each.
	ShareKey = Group + "/share"
)

// Passwords is the Secret in kube-system that has the passwords of BGPPeers. Nodes may read it.
const Passwords = "bgp-passwords"

// Way is how an address is announced.
type Way string

// The ways.
const (
	Segment Way = "" // by ARP or neighbour discovery, from one node
	BGP     Way = "bgp"
	Both    Way = "both"
)

// OnSegment tells whether the neighbours are told.
func (w Way) OnSegment() bool { return w == Segment || w == Both }

// Routed tells whether routers are.
func (w Way) Routed() bool { return w == BGP || w == Both }

// Given is an address that a Service was given, and the pool that it came from.
type Given struct {
	Addr netip.Addr
	Pool string
	Way  Way
}

// WriteGiven is the value of GivenKey.
func WriteGiven(all []Given) string {
	out := make([]string, len(all))
	for i, g := range all {
		out[i] = g.Addr.String() + "@" + g.Pool
		if g.Way != Segment {
			out[i] += "/" + string(g.Way)
		}
	}
	return strings.Join(out, ",")
}

// ReadGiven reads the value of GivenKey; what is no address is left out.
func ReadGiven(s string) []Given {
	var out []Given
	for item := range strings.SplitSeq(s, ",") {
		addr, name, _ := strings.Cut(strings.TrimSpace(item), "@")
		if a, err := netip.ParseAddr(addr); err == nil && a.Zone() == "" {
			name, way, _ := strings.Cut(name, "/")
			out = append(out, Given{a.Unmap(), name, Way(way)})
		}
	}
	return out
}

// Range is the addresses from First to Last, of one family.
type Range struct{ First, Last netip.Addr }

// MarshalText writes the range as ParseRange reads it.
func (r Range) MarshalText() ([]byte, error) { return []byte(r.String()), nil }

// UnmarshalJSON reads a string by ParseRange.
func (r *Range) UnmarshalJSON(b []byte) error {
	var s string
	if err := json.Unmarshal(b, &s); err != nil {
		return fmt.Errorf("%s is no range of addresses: write it in quotes", b)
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

// Without is what is left of the range outside a network: none, one or two ranges.
func (r Range) Without(network netip.Prefix) (left []Range) {
	from, to := network.Masked().Addr(), last(network)
	if to.Less(r.First) || r.Last.Less(from) { // also where the families differ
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
		return Range{}, fmt.Errorf("%q is no range of addresses: %s (write 192.0.2.100-192.0.2.120, 192.0.2.128/28 or 192.0.2.7)", s, why)
	}
	var r Range
	if strings.Contains(s, "/") {
		p, err := netip.ParsePrefix(s)
		if err != nil || p.Addr().Is4In6() {
			return bad("it is no network")
		}
		r = Range{p.Masked().Addr(), last(p)}
	} else {
		from, to, both := strings.Cut(s, "-")
		if !both {
			to = from
		}
		var err1, err2 error
		r.First, err1 = netip.ParseAddr(strings.TrimSpace(from))
		r.Last, err2 = netip.ParseAddr(strings.TrimSpace(to))
		if err1 != nil || err2 != nil || r.First.Zone() != "" || r.Last.Zone() != "" {
			return bad("an address of it cannot be read")
		}
		r.First, r.Last = r.First.Unmap(), r.Last.Unmap()
	}
	switch {
	case r.First.BitLen() != r.Last.BitLen():
		return bad("its ends are of two families")
	case r.Last.Less(r.First):
		return bad("it ends before it begins")
	}
	for _, a := range []netip.Addr{r.First, r.Last} {
		if a.IsUnspecified() || a.IsLoopback() || a.IsMulticast() || a.IsLinkLocalUnicast() || a == netip.AddrFrom4([4]byte{255, 255, 255, 255}) {
			return bad(a.String() + " is no address that a machine can have for others")
		}
	}
	return r, nil
}

// last is the last address of a network.
func last(p netip.Prefix) netip.Addr {
	b := p.Masked().Addr().AsSlice()
	for i := p.Bits(); i < len(b)*8; i++ {
		b[i/8] |= 0x80 >> (i % 8)
	}
	a, _ := netip.AddrFromSlice(b)
	return a
}
