package netpolicy

import (
	"net/netip"
	"slices"
)

// Range is an inclusive range of addresses.
type Range struct{ First, Last netip.Addr }

// Ranges converts the IPv4 or IPv6 blocks to sorted ranges that neither overlap nor adjoin.
func Ranges(blocks []Block, ipv4 bool) []Range {
	var all []Range
	for _, b := range blocks {
		if b.CIDR.Addr().Is4() != ipv4 {
			continue
		}
		rest := []Range{prefixRange(b.CIDR)}
		for _, e := range b.Except {
			if e.Addr().Is4() == ipv4 {
				rest = subtractRange(rest, prefixRange(e))
			}
		}
		all = append(all, rest...)
	}
	slices.SortFunc(all, func(a, b Range) int { return a.First.Compare(b.First) })
	var out []Range
	for _, r := range all {
		if n := len(out); n > 0 {
			last := &out[n-1]
			if after := last.Last.Next(); !after.IsValid() || r.First.Compare(after) <= 0 {
				if r.Last.Compare(last.Last) > 0 {
					last.Last = r.Last
				}
				continue
			}
		}
		out = append(out, r)
	}
	return out
}

func subtractRange(rs []Range, e Range) []Range {
	var out []Range
	for _, r := range rs {
		if e.Last.Less(r.First) || r.Last.Less(e.First) {
			out = append(out, r)
			continue
		}
		if r.First.Less(e.First) {
			out = append(out, Range{r.First, e.First.Prev()})
		}
		if e.Last.Less(r.Last) {
			out = append(out, Range{e.Last.Next(), r.Last})
		}
	}
	return out
}

func prefixRange(p netip.Prefix) Range {
	b := p.Masked().Addr().AsSlice()
	for i := p.Bits(); i < len(b)*8; i++ {
		b[i/8] |= 0x80 >> (i % 8)
	}
	last, _ := netip.AddrFromSlice(b)
	return Range{p.Masked().Addr(), last}
}
