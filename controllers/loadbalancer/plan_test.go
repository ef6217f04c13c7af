package loadbalancer

import (
	"fmt"
	"math/rand/v2"
	"net/netip"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/api/pool"
)

func parseRanges(t testing.TB, all ...string) (out []pool.Range) {
	t.Helper()
	for _, s := range all {
		r, err := pool.ParseRange(s)
		if err != nil {
			t.Fatal(err)
		}
		out = append(out, r)
	}
	return out
}

func parseAddrs(all ...string) (out []netip.Addr) {
	for _, s := range all {
		out = append(out, netip.MustParseAddr(s))
	}
	return out
}

func parseAllocations(all ...string) (out []pool.Allocation) {
	for _, a := range parseAddrs(all...) {
		out = append(out, pool.Allocation{Addr: a, Pool: "office"})
	}
	return out
}

// newTestService returns the nth Service in creation order, with port 80.
func newTestService(n int, change func(*service)) *service {
	s := &service{uid: fmt.Sprintf("uid-%d", n), namespace: "default", name: fmt.Sprintf("s%d", n), created: time.Unix(int64(n), 0),
		ipFamilies: []int{32}, ports: []port{{"TCP", 80}}}
	if change != nil {
		change(s)
	}
	return s
}

func TestPlan_Allocation(t *testing.T) {
	office := func(change func(*addressPool)) *addressPool {
		p := &addressPool{name: "office", ranges: parseRanges(t, "192.0.2.100-192.0.2.101")}
		if change != nil {
			change(p)
		}
		return p
	}
	share := func(s *service) { s.shareKey = "x" }
	shareLocal := func(of string, port_ int32) func(*service) {
		return func(s *service) { s.shareKey, s.endpointsKey, s.ports = "x", of, []port{{"TCP", port_}} }
	}
	for name, x := range map[string]struct {
		services []*service
		pools    []*addressPool
		taken    map[netip.Addr]string
		want     []string // for each Service: its addresses, then optionally "!" and a part of the reason
	}{
		"creation order": {services: []*service{newTestService(1, nil), newTestService(2, nil), newTestService(3, nil)},
			want: []string{"192.0.2.100", "192.0.2.101", "!every IPv4 address of AddressPool office is in use"}},
		"keeps its address": {services: []*service{newTestService(1, nil), newTestService(2, func(s *service) { s.assignedAddrs = parseAllocations("192.0.2.100") })},
			want: []string{"192.0.2.101", "192.0.2.100"}},
		"keeps an address outside the pools": {services: []*service{newTestService(1, func(s *service) { s.assignedAddrs = parseAllocations("198.51.100.7") })},
			want: []string{"198.51.100.7"}},
		"duplicate address stays with the older Service": {services: []*service{newTestService(2, func(s *service) { s.assignedAddrs = parseAllocations("192.0.2.100") }), newTestService(1, func(s *service) { s.assignedAddrs = parseAllocations("192.0.2.100") })},
			want: []string{"192.0.2.101", "192.0.2.100"}},
		"requested address": {services: []*service{newTestService(1, func(s *service) { s.requestedAddrs = parseAddrs("192.0.2.101") })}, want: []string{"192.0.2.101"}},
		"requests a different address": {services: []*service{newTestService(1, func(s *service) {
			s.assignedAddrs, s.requestedAddrs = parseAllocations("192.0.2.100"), parseAddrs("192.0.2.101")
		})}, want: []string{"192.0.2.101"}},
		"requested address is in no pool": {services: []*service{newTestService(1, func(s *service) { s.requestedAddrs = parseAddrs("192.0.2.9") })}, want: []string{"!requested address 192.0.2.9 is in no AddressPool"}},
		"requested address is in use":     {services: []*service{newTestService(1, func(s *service) { s.assignedAddrs = parseAllocations("192.0.2.100") }), newTestService(2, func(s *service) { s.requestedAddrs = parseAddrs("192.0.2.100") })}, want: []string{"192.0.2.100", "!is in use by Service default/s1"}},
		"explicit requests come first":    {services: []*service{newTestService(1, nil), newTestService(2, func(s *service) { s.requestedAddrs = parseAddrs("192.0.2.100") })}, want: []string{"192.0.2.101", "192.0.2.100"}},
		"requested pool has shrunk":       {services: []*service{newTestService(1, func(s *service) { s.assignedAddrs, s.requestedPool = parseAllocations("192.0.2.150"), "office" })}, want: []string{"192.0.2.150"}},
		"PreferDualStack with an unmet request": {services: []*service{newTestService(1, func(s *service) {
			s.ipFamilies, s.preferDualStack, s.requestedAddrs = []int{32, 128}, true, parseAddrs("2001:db8::7")
		})}, want: []string{"192.0.2.100!requested address 2001:db8::7"}},
		"released address is not reused yet": {services: []*service{newTestService(1, func(s *service) {
			s.assignedAddrs, s.requestedAddrs = parseAllocations("192.0.2.100"), parseAddrs("192.0.2.101")
		}), newTestService(2, nil)}, want: []string{"192.0.2.101", "!every IPv4 address"}},
		"unconfirmed address is reserved":         {services: []*service{newTestService(1, nil), newTestService(2, func(s *service) { s.unconfirmedAddrs = parseAllocations("192.0.2.100") })}, want: []string{"192.0.2.101", "192.0.2.100"}},
		"skips a node's address":                  {services: []*service{newTestService(1, nil)}, taken: map[netip.Addr]string{parseAddrs("192.0.2.100")[0]: "node a"}, want: []string{"192.0.2.101"}},
		"requests a node's address":               {services: []*service{newTestService(1, func(s *service) { s.requestedAddrs = parseAddrs("192.0.2.100") })}, taken: map[netip.Addr]string{parseAddrs("192.0.2.100")[0]: "node a"}, want: []string{"!is in use by node a"}},
		"pool without autoAssign":                 {services: []*service{newTestService(1, nil), newTestService(2, func(s *service) { s.requestedPool = "office" }), newTestService(3, func(s *service) { s.requestedAddrs = parseAddrs("192.0.2.101") })}, pools: []*addressPool{office(func(p *addressPool) { p.assignOnlyOnRequest = true })}, want: []string{"!no AddressPool has IPv4 addresses for it", "192.0.2.100", "192.0.2.101"}},
		"a pool for another namespace":            {services: []*service{newTestService(1, nil)}, pools: []*addressPool{office(func(p *addressPool) { p.namespaces = []string{"shop"} })}, want: []string{"!no AddressPool has"}},
		"a pool for this namespace goes first":    {services: []*service{newTestService(1, nil)}, pools: []*addressPool{office(nil), {name: "own", namespaces: []string{"default"}, ranges: parseRanges(t, "192.0.2.200")}}, want: []string{"192.0.2.200"}},
		"requested pool does not exist":           {services: []*service{newTestService(1, func(s *service) { s.requestedPool = "lab" })}, want: []string{"!there is no AddressPool lab"}},
		"loadBalancerClass":                       {services: []*service{newTestService(1, func(s *service) { s.class = "a/b" })}, pools: []*addressPool{office(nil), {name: "b", class: "a/b", ranges: parseRanges(t, "192.0.2.200")}}, want: []string{"192.0.2.200"}},
		"both families":                           {services: []*service{newTestService(1, func(s *service) { s.ipFamilies = []int{128, 32} })}, pools: []*addressPool{office(nil), {name: "six", ranges: parseRanges(t, "2001:db8::/64")}}, want: []string{"2001:db8::1 192.0.2.100"}},
		"dual-stack with an IPv4 pool":            {services: []*service{newTestService(1, func(s *service) { s.ipFamilies = []int{32, 128} })}, want: []string{"192.0.2.100!no AddressPool has IPv6"}},
		"PreferDualStack with an IPv4 pool":       {services: []*service{newTestService(1, func(s *service) { s.ipFamilies, s.preferDualStack = []int{32, 128}, true })}, want: []string{"192.0.2.100"}},
		".0 and .255 only on request":             {services: []*service{newTestService(1, nil), newTestService(2, func(s *service) { s.requestedAddrs = parseAddrs("192.0.2.255") })}, pools: []*addressPool{{name: "p", ranges: parseRanges(t, "192.0.2.255-192.0.3.1")}}, want: []string{"192.0.3.1", "192.0.2.255"}},
		"shared, with other ports":                {services: []*service{newTestService(1, share), newTestService(2, func(s *service) { share(s); s.ports = []port{{"UDP", 80}} })}, want: []string{"192.0.2.100", "192.0.2.100"}},
		"shared, with the same port":              {services: []*service{newTestService(1, share), newTestService(2, share)}, want: []string{"192.0.2.100", "192.0.2.101"}},
		"only one Service has a sharing key":      {services: []*service{newTestService(1, func(s *service) { share(s); s.assignedAddrs = parseAllocations("192.0.2.100") }), newTestService(2, func(s *service) { s.ports, s.requestedAddrs = []port{{"TCP", 81}}, parseAddrs("192.0.2.100") })}, want: []string{"192.0.2.100", "!they have no common sharing key"}},
		"shared, policy Local, the same pods":     {services: []*service{newTestService(1, shareLocal("a", 1)), newTestService(2, shareLocal("a", 2))}, want: []string{"192.0.2.100", "192.0.2.100"}},
		"shared, policy Local, other pods":        {services: []*service{newTestService(1, shareLocal("a", 1)), newTestService(2, shareLocal("b", 2))}, want: []string{"192.0.2.100", "192.0.2.101"}},
		"shared, policy Local and policy Cluster": {services: []*service{newTestService(1, shareLocal("a", 1)), newTestService(2, shareLocal("", 2))}, want: []string{"192.0.2.100", "192.0.2.101"}},
	} {
		if x.pools == nil {
			x.pools = []*addressPool{office(nil)}
		}
		allocations := planAllocations(x.services, x.pools, x.taken)
		for i, s := range x.services {
			a := allocations[s.uid]
			var have []string
			for _, g := range a.addresses {
				have = append(have, g.Addr.String())
			}
			want, why, wantReason := strings.Cut(x.want[i], "!")
			if strings.Join(have, " ") != want || wantReason != (a.missingAddrReason != "") || !strings.Contains(a.missingAddrReason, why) {
				t.Errorf("%s: %s has %v (%q), want %s", name, s.name, have, a.missingAddrReason, x.want[i])
			}
		}
	}
}

func TestPlan_ReportsAddressOutsideShrunkPool(t *testing.T) {
	s := newTestService(1, func(s *service) { s.assignedAddrs = parseAllocations("192.0.2.150") })
	a := planAllocations([]*service{s}, []*addressPool{{name: "office", ranges: parseRanges(t, "192.0.2.100-192.0.2.101")}}, nil)[s.uid]
	if !reflect.DeepEqual(a.addrsOutsidePools, parseAddrs("192.0.2.150")) || !strings.Contains(a.problems(), "192.0.2.150 is no longer in an AddressPool") {
		t.Errorf("got %+v, want 192.0.2.150 reported as outside the pools", a)
	}
}

// The test adds, removes and edits Services and pools at random, and checks the package's invariants after each plan.
func TestPlan_InvariantsUnderRandomChanges(t *testing.T) {
	for seed := range uint64(40) {
		r := rand.New(rand.NewPCG(seed, 0))
		pick := func(all ...string) string { return all[r.IntN(len(all))] }
		var services []*service
		var pools []*addressPool
		for _, name := range []string{"a", "b", "c"} {
			first := 100 + r.IntN(12)
			pools = append(pools, &addressPool{name: name, assignOnlyOnRequest: r.IntN(4) == 0, class: pick("", "", "x"),
				ranges: parseRanges(t, fmt.Sprintf("192.0.2.%d-192.0.2.%d", first, first+r.IntN(6)), fmt.Sprintf("2001:db8::%d/126", r.IntN(4)*4))})
		}
		for step := range 60 {
			switch r.IntN(6) {
			case 0, 1, 2:
				services = append(services, newTestService(step, func(s *service) {
					s.class, s.shareKey, s.endpointsKey = pick("", "", "x"), pick("", "k", "k"), pick("", "", "p")
					s.ports = []port{{pick("TCP", "UDP"), int32(80 + r.IntN(3))}}
					s.ipFamilies = [][]int{{32}, {32}, {128}, {32, 128}}[r.IntN(4)]
				}))
			case 3:
				if len(services) > 0 {
					i := r.IntN(len(services))
					services = slices.Delete(services, i, i+1)
				}
			case 4:
				first := 100 + r.IntN(12)
				pools[r.IntN(len(pools))].ranges[0] = parseRanges(t, fmt.Sprintf("192.0.2.%d-192.0.2.%d", first, first+r.IntN(6)))[0]
			case 5:
				if len(services) > 0 {
					s := services[r.IntN(len(services))]
					s.requestedAddrs = parseAddrs(fmt.Sprintf("192.0.2.%d", 100+r.IntN(12)))
					if r.IntN(2) == 0 {
						s.requestedAddrs = nil
					}
					s.shareKey = pick("", "k")
				}
			}
			r.Shuffle(len(services), func(i, j int) { services[i], services[j] = services[j], services[i] })
			planAndCheck(t, fmt.Sprintf("seed %d, step %d", seed, step), services, pools)
			if t.Failed() {
				return
			}
		}
	}
}

// planAndCheck runs planAllocations, checks the invariants, and applies the allocations to the Services.
func planAndCheck(t *testing.T, at string, services []*service, pools []*addressPool) {
	t.Helper()
	allocations := planAllocations(services, pools, nil)
	backwards := slices.Clone(services)
	slices.Reverse(backwards)
	if !reflect.DeepEqual(allocations, planAllocations(backwards, pools, nil)) {
		t.Errorf("%s: the plan depends on the order of the Services", at)
	}
	// While the plan is being written, a Service has either its old or its new addresses.
	holders := map[netip.Addr][]*service{}
	for _, s := range services {
		a := allocations[s.uid]
		both := map[netip.Addr]bool{}
		for _, g := range slices.Concat(s.assignedAddrs, a.addresses) {
			both[g.Addr] = true
		}
		for addr := range both {
			holders[addr] = append(holders[addr], s)
		}
		for _, g := range a.addresses {
			had := slices.ContainsFunc(s.assignedAddrs, func(h pool.Allocation) bool { return h.Addr == g.Addr })
			if in := slices.ContainsFunc(pools, func(p *addressPool) bool { return p.acceptsService(s) && p.contains(g.Addr) }); !in && !had {
				t.Errorf("%s: %s gets %s, which no pool has for it", at, s.name, g.Addr)
			}
		}
		if len(s.requestedAddrs) == 0 && len(a.addresses) < len(s.assignedAddrs) {
			// A Service may lose its address only through a sharing conflict.
			for _, h := range s.assignedAddrs {
				if !slices.ContainsFunc(services, func(o *service) bool {
					return o != s && sharingConflict(s, o) != "" && slices.ContainsFunc(o.assignedAddrs, func(g pool.Allocation) bool { return g.Addr == h.Addr })
				}) && !slices.ContainsFunc(a.addresses, func(g pool.Allocation) bool { return g.Addr == h.Addr }) {
					t.Errorf("%s: %s loses %s", at, s.name, h.Addr)
				}
			}
		}
	}
	for addr, all := range holders {
		for i, s := range all {
			for _, o := range all[:i] {
				had := func(s *service) bool {
					return slices.ContainsFunc(s.assignedAddrs, func(g pool.Allocation) bool { return g.Addr == addr })
				}
				if sharingConflict(s, o) != "" && (!had(s) || !had(o)) { // they stopped sharing: one of them is leaving
					t.Errorf("%s: %s and %s have %s: %s", at, s.name, o.name, addr, sharingConflict(s, o))
				}
			}
		}
	}
	for _, s := range services {
		s.assignedAddrs = allocations[s.uid].addresses
	}
	after := map[netip.Addr][]*service{}
	for _, s := range services {
		for _, g := range s.assignedAddrs {
			for _, o := range after[g.Addr] {
				if sharingConflict(s, o) != "" {
					t.Errorf("%s: %s and %s keep %s", at, s.name, o.name, g.Addr)
				}
			}
			after[g.Addr] = append(after[g.Addr], s)
		}
	}
	// Planning again, as a new leader would, must not remove any address.
	for uid, a := range planAllocations(services, pools, nil) {
		for _, g := range allocations[uid].addresses {
			if !slices.Contains(a.addresses, g) {
				t.Errorf("%s: %s lost %v in a second plan, want it kept", at, uid, g)
			}
		}
	}
}
