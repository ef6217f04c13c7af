package network

import (
	"math/rand/v2"
	"net/netip"
	"slices"
	"strconv"
	"testing"
)

func TestPrefixOwners_MatchesALinearSearch(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	for range 100 {
		var owners prefixOwners
		var added []ownedPrefix
		for i := range 100 {
			p := netip.PrefixFrom(netip.AddrFrom4([4]byte{10, 0, byte(random.Uint32()), byte(random.Uint32())}), 18+random.IntN(9))
			var want ownedPrefix
			if at := slices.IndexFunc(added, func(o ownedPrefix) bool { return o.prefix.Overlaps(p) }); at >= 0 {
				want = added[at]
			}
			got, found := owners.overlapping(p)
			if got != want {
				t.Fatalf("%s: got %s, want %s", p, got.prefix, want.prefix)
			}
			if !found {
				owners.add(p, strconv.Itoa(i))
				added = append(added, ownedPrefix{p, strconv.Itoa(i)})
			}
		}
	}
}

func BenchmarkMakePlan_5000Nodes(b *testing.B) {
	var nodes []node
	for i := range 5000 {
		nodes = append(nodes, node{name: strconv.Itoa(i), ips: []netip.Addr{netip.AddrFrom4([4]byte{10, 0, byte(i >> 8), byte(i)})},
			blocks: []netip.Prefix{netip.PrefixFrom(netip.AddrFrom4([4]byte{10, byte(128 + i>>8), byte(i), 0}), 24)}})
	}
	ups := uplinks{ipv4: {name: "eth0", ip: nodes[0].ips[0], onLink: netip.MustParsePrefix("10.0.0.0/16")}}
	for b.Loop() {
		if p, problems := makePlan(nodes[0], ups, nodes[1:], VXLANAuto, 0); len(p.routes) != len(nodes)-1 {
			b.Fatalf("got %d routes and %v, want a route to every other node", len(p.routes), problems)
		}
	}
}
