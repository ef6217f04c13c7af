package network

import (
	"net/netip"
	"slices"
)

// ownedPrefix is a pod CIDR and the node that it is routed to.
type ownedPrefix struct {
	prefix netip.Prefix
	node   string
}

// prefixOwners holds disjoint prefixes of one IP family, and finds overlaps in a time that does not grow with their number.
// The zero value is empty.
type prefixOwners struct {
	// firstWithin maps each added prefix, and each prefix that contains one, to the first one that was added within it.
	firstWithin map[netip.Prefix]ownedPrefix
	lengths     []int // the distinct lengths of the added prefixes
}

// add records a prefix that overlaps none of the others.
func (o *prefixOwners) add(p netip.Prefix, node string) {
	if o.firstWithin == nil {
		o.firstWithin = map[netip.Prefix]ownedPrefix{}
	}
	if !slices.Contains(o.lengths, p.Bits()) {
		o.lengths = append(o.lengths, p.Bits())
	}
	for bits := p.Bits(); bits >= 0; bits-- {
		outer := netip.PrefixFrom(p.Addr(), bits).Masked()
		if _, ok := o.firstWithin[outer]; ok {
			return
		}
		o.firstWithin[outer] = ownedPrefix{p, node}
	}
}

// overlapping returns the first added prefix that overlaps p.
func (o *prefixOwners) overlapping(p netip.Prefix) (ownedPrefix, bool) {
	for _, bits := range o.lengths {
		if found := o.firstWithin[netip.PrefixFrom(p.Addr(), min(bits, p.Bits())).Masked()]; found.prefix.Overlaps(p) {
			return found, true
		}
	}
	return ownedPrefix{}, false
}
