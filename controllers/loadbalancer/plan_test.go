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

	"github.com/tripod-cluster/tripod/announce/pool"
)

func ranges(t testing.TB, all ...string) (out []pool.Range) {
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

func addrs(all ...string) (out []netip.Addr) {
	for _, s := range all {
		out = append(out, netip.MustParseAddr(s))
	}
	return out
}

func given(all ...string) (out []pool.Given) {
	for _, a := range addrs(all...) {
		out = append(out, pool.Given{Addr: a, Pool: "office"})
	}
	return out
}

// svc is the nth Service to be made, with port 80.
func svc(n int, change func(*service)) *service {
	s := &service{uid: fmt.Sprintf("uid-%d", n), namespace: "default", name: fmt.Sprintf("s%d", n), created: time.Unix(int64(n), 0),
		families: []int{32}, ports: []port{{"TCP", 80}}}
	if change != nil {
		change(s)
	}
	return s
}

func TestWhoGetsWhichAddress(t *testing.T) {
	office := func(change func(*addressPool)) *addressPool {
		p := &addressPool{name: "office", ranges: ranges(t, "192.0.2.100-192.0.2.101")}
		if change != nil {
			change(p)
		}
		return p
	}
	share := func(s *service) { s.share = "x" }
	shareLocal := func(of string, port_ int32) func(*service) {
		return func(s *service) { s.share, s.endpoints, s.ports = "x", of, []port{{"TCP", port_}} }
	}
	for name, x := range map[string]struct {
		services []*service
		pools    []*addressPool
		taken    map[netip.Addr]string
		want     []string // of each Service, by its number: the addresses, or a part of the reason after "!"
	}{
		"in the order in which they were made": {services: []*service{svc(1, nil), svc(2, nil), svc(3, nil)},
			want: []string{"192.0.2.100", "192.0.2.101", "!every IPv4 address of AddressPool office is in use"}},
		"what it has it keeps": {services: []*service{svc(1, nil), svc(2, func(s *service) { s.has = given("192.0.2.100") })},
			want: []string{"192.0.2.101", "192.0.2.100"}},
		"what it has it keeps outside of the pools": {services: []*service{svc(1, func(s *service) { s.has = given("198.51.100.7") })},
			want: []string{"198.51.100.7"}},
		"two have one: the older keeps it": {services: []*service{svc(2, func(s *service) { s.has = given("192.0.2.100") }), svc(1, func(s *service) { s.has = given("192.0.2.100") })},
			want: []string{"192.0.2.101", "192.0.2.100"}},
		"an address that it asks for":             {services: []*service{svc(1, func(s *service) { s.asked = addrs("192.0.2.101") })}, want: []string{"192.0.2.101"}},
		"it asks for another than it has":         {services: []*service{svc(1, func(s *service) { s.has, s.asked = given("192.0.2.100"), addrs("192.0.2.101") })}, want: []string{"192.0.2.101"}},
		"it asks for one that no pool has":        {services: []*service{svc(1, func(s *service) { s.asked = addrs("192.0.2.9") })}, want: []string{"!192.0.2.9, which it asks for, is in no AddressPool"}},
		"it asks for one that another has":        {services: []*service{svc(1, func(s *service) { s.has = given("192.0.2.100") }), svc(2, func(s *service) { s.asked = addrs("192.0.2.100") })}, want: []string{"192.0.2.100", "!is that of Service default/s1"}},
		"who asks goes first":                     {services: []*service{svc(1, nil), svc(2, func(s *service) { s.asked = addrs("192.0.2.100") })}, want: []string{"192.0.2.101", "192.0.2.100"}},
		"the pool that it asks for has shrunk":    {services: []*service{svc(1, func(s *service) { s.has, s.pool = given("192.0.2.150"), "office" })}, want: []string{"192.0.2.150"}},
		"one will do, but it asks for the other":  {services: []*service{svc(1, func(s *service) { s.families, s.lenient, s.asked = []int{32, 128}, true, addrs("2001:db8::7") })}, want: []string{"192.0.2.100!2001:db8::7, which it asks for"}},
		"what one gives up nobody gets at once":   {services: []*service{svc(1, func(s *service) { s.has, s.asked = given("192.0.2.100"), addrs("192.0.2.101") }), svc(2, nil)}, want: []string{"192.0.2.101", "!every IPv4 address"}},
		"what one may have nobody else gets":      {services: []*service{svc(1, nil), svc(2, func(s *service) { s.tried = given("192.0.2.100") })}, want: []string{"192.0.2.101", "192.0.2.100"}},
		"a machine has it":                        {services: []*service{svc(1, nil)}, taken: map[netip.Addr]string{addrs("192.0.2.100")[0]: "node a"}, want: []string{"192.0.2.101"}},
		"it asks for one that a machine has":      {services: []*service{svc(1, func(s *service) { s.asked = addrs("192.0.2.100") })}, taken: map[netip.Addr]string{addrs("192.0.2.100")[0]: "node a"}, want: []string{"!is that of node a"}},
		"a pool for who asks":                     {services: []*service{svc(1, nil), svc(2, func(s *service) { s.pool = "office" }), svc(3, func(s *service) { s.asked = addrs("192.0.2.101") })}, pools: []*addressPool{office(func(p *addressPool) { p.manual = true })}, want: []string{"!no AddressPool has IPv4 addresses for it", "192.0.2.100", "192.0.2.101"}},
		"a pool for another namespace":            {services: []*service{svc(1, nil)}, pools: []*addressPool{office(func(p *addressPool) { p.namespaces = []string{"shop"} })}, want: []string{"!no AddressPool has"}},
		"a pool for this namespace goes first":    {services: []*service{svc(1, nil)}, pools: []*addressPool{office(nil), {name: "own", namespaces: []string{"default"}, ranges: ranges(t, "192.0.2.200")}}, want: []string{"192.0.2.200"}},
		"a pool that there is not":                {services: []*service{svc(1, func(s *service) { s.pool = "lab" })}, want: []string{"!there is no AddressPool lab"}},
		"a class of its own":                      {services: []*service{svc(1, func(s *service) { s.class = "a/b" })}, pools: []*addressPool{office(nil), {name: "b", class: "a/b", ranges: ranges(t, "192.0.2.200")}}, want: []string{"192.0.2.200"}},
		"both families":                           {services: []*service{svc(1, func(s *service) { s.families = []int{128, 32} })}, pools: []*addressPool{office(nil), {name: "six", ranges: ranges(t, "2001:db8::/64")}}, want: []string{"2001:db8::1 192.0.2.100"}},
		"both families, and a pool of one":        {services: []*service{svc(1, func(s *service) { s.families = []int{32, 128} })}, want: []string{"192.0.2.100!no AddressPool has IPv6"}},
		"one of both will do":                     {services: []*service{svc(1, func(s *service) { s.families, s.lenient = []int{32, 128}, true })}, want: []string{"192.0.2.100"}},
		"the ends of a network are for who asks":  {services: []*service{svc(1, nil), svc(2, func(s *service) { s.asked = addrs("192.0.2.255") })}, pools: []*addressPool{{name: "p", ranges: ranges(t, "192.0.2.255-192.0.3.1")}}, want: []string{"192.0.3.1", "192.0.2.255"}},
		"shared, with other ports":                {services: []*service{svc(1, share), svc(2, func(s *service) { share(s); s.ports = []port{{"UDP", 80}} })}, want: []string{"192.0.2.100", "192.0.2.100"}},
		"shared, with the same port":              {services: []*service{svc(1, share), svc(2, share)}, want: []string{"192.0.2.100", "192.0.2.101"}},
		"shared by one alone":                     {services: []*service{svc(1, func(s *service) { share(s); s.has = given("192.0.2.100") }), svc(2, func(s *service) { s.ports, s.asked = []port{{"TCP", 81}}, addrs("192.0.2.100") })}, want: []string{"192.0.2.100", "!they do not share it"}},
		"shared, policy Local, the same pods":     {services: []*service{svc(1, shareLocal("a", 1)), svc(2, shareLocal("a", 2))}, want: []string{"192.0.2.100", "192.0.2.100"}},
		"shared, policy Local, other pods":        {services: []*service{svc(1, shareLocal("a", 1)), svc(2, shareLocal("b", 2))}, want: []string{"192.0.2.100", "192.0.2.101"}},
		"shared, policy Local and policy Cluster": {services: []*service{svc(1, shareLocal("a", 1)), svc(2, shareLocal("", 2))}, want: []string{"192.0.2.100", "192.0.2.101"}},
	} {
		if x.pools == nil {
			x.pools = []*addressPool{office(nil)}
		}
		answers := plan(x.services, x.pools, x.taken)
		for i, s := range x.services {
			a := answers[s.uid]
			var have []string
			for _, g := range a.given {
				have = append(have, g.Addr.String())
			}
			want, why, complains := strings.Cut(x.want[i], "!")
			if strings.Join(have, " ") != want || complains != (a.why != "") || !strings.Contains(a.why, why) {
				t.Errorf("%s: %s has %v (%q), want %s", name, s.name, have, a.why, x.want[i])
			}
		}
	}
}

func TestAShrunkPoolNamesWhoIsOutside(t *testing.T) {
	s := svc(1, func(s *service) { s.has = given("192.0.2.150") })
	a := plan([]*service{s}, []*addressPool{{name: "office", ranges: ranges(t, "192.0.2.100-192.0.2.101")}}, nil)[s.uid]
	if !reflect.DeepEqual(a.outside, addrs("192.0.2.150")) || !strings.Contains(a.lacks(), "192.0.2.150 is in no AddressPool") {
		t.Errorf("%+v", a)
	}
}

// TestNoAddressTwice lets Services and pools come, go and change at random, and holds after each plan what the package
// promises.
func TestNoAddressTwice(t *testing.T) {
	for seed := range uint64(40) {
		r := rand.New(rand.NewPCG(seed, 0))
		pick := func(all ...string) string { return all[r.IntN(len(all))] }
		var services []*service
		var pools []*addressPool
		for _, name := range []string{"a", "b", "c"} {
			first := 100 + r.IntN(12)
			pools = append(pools, &addressPool{name: name, manual: r.IntN(4) == 0, class: pick("", "", "x"),
				ranges: ranges(t, fmt.Sprintf("192.0.2.%d-192.0.2.%d", first, first+r.IntN(6)), fmt.Sprintf("2001:db8::%d/126", r.IntN(4)*4))})
		}
		for step := range 60 {
			switch r.IntN(6) {
			case 0, 1, 2:
				services = append(services, svc(step, func(s *service) {
					s.class, s.share, s.endpoints = pick("", "", "x"), pick("", "k", "k"), pick("", "", "p")
					s.ports = []port{{pick("TCP", "UDP"), int32(80 + r.IntN(3))}}
					s.families = [][]int{{32}, {32}, {128}, {32, 128}}[r.IntN(4)]
				}))
			case 3:
				if len(services) > 0 {
					i := r.IntN(len(services))
					services = slices.Delete(services, i, i+1)
				}
			case 4:
				first := 100 + r.IntN(12)
				pools[r.IntN(len(pools))].ranges[0] = ranges(t, fmt.Sprintf("192.0.2.%d-192.0.2.%d", first, first+r.IntN(6)))[0]
			case 5:
				if len(services) > 0 {
					s := services[r.IntN(len(services))]
					s.asked = addrs(fmt.Sprintf("192.0.2.%d", 100+r.IntN(12)))
					if r.IntN(2) == 0 {
						s.asked = nil
					}
					s.share = pick("", "k")
				}
			}
			r.Shuffle(len(services), func(i, j int) { services[i], services[j] = services[j], services[i] })
			hold(t, fmt.Sprintf("seed %d, step %d", seed, step), services, pools)
			if t.Failed() {
				return
			}
		}
	}
}

// hold plans, checks the answers, and gives the Services what they say.
func hold(t *testing.T, at string, services []*service, pools []*addressPool) {
	t.Helper()
	answers := plan(services, pools, nil)
	backwards := slices.Clone(services)
	slices.Reverse(backwards)
	if !reflect.DeepEqual(answers, plan(backwards, pools, nil)) {
		t.Errorf("%s: the order of the arguments counts", at)
	}
	// During the writes a Service has what it had or what it gets.
	holders := map[netip.Addr][]*service{}
	for _, s := range services {
		a := answers[s.uid]
		both := map[netip.Addr]bool{}
		for _, g := range slices.Concat(s.has, a.given) {
			both[g.Addr] = true
		}
		for addr := range both {
			holders[addr] = append(holders[addr], s)
		}
		for _, g := range a.given {
			had := slices.ContainsFunc(s.has, func(h pool.Given) bool { return h.Addr == g.Addr })
			if in := slices.ContainsFunc(pools, func(p *addressPool) bool { return p.serves(s) && p.has(g.Addr) }); !in && !had {
				t.Errorf("%s: %s gets %s, which no pool has for it", at, s.name, g.Addr)
			}
		}
		if len(s.asked) == 0 && len(a.given) < len(s.has) {
			// Only a change of its own, of who shares with it, costs a Service its address.
			for _, h := range s.has {
				if !slices.ContainsFunc(services, func(o *service) bool {
					return o != s && apart(s, o) != "" && slices.ContainsFunc(o.has, func(g pool.Given) bool { return g.Addr == h.Addr })
				}) && !slices.ContainsFunc(a.given, func(g pool.Given) bool { return g.Addr == h.Addr }) {
					t.Errorf("%s: %s loses %s", at, s.name, h.Addr)
				}
			}
		}
	}
	for addr, all := range holders {
		for i, s := range all {
			for _, o := range all[:i] {
				had := func(s *service) bool {
					return slices.ContainsFunc(s.has, func(g pool.Given) bool { return g.Addr == addr })
				}
				if apart(s, o) != "" && (!had(s) || !had(o)) { // they stopped sharing: one of them is leaving
					t.Errorf("%s: %s and %s have %s: %s", at, s.name, o.name, addr, apart(s, o))
				}
			}
		}
	}
	for _, s := range services {
		s.has = answers[s.uid].given
	}
	after := map[netip.Addr][]*service{}
	for _, s := range services {
		for _, g := range s.has {
			for _, o := range after[g.Addr] {
				if apart(s, o) != "" {
					t.Errorf("%s: %s and %s keep %s", at, s.name, o.name, g.Addr)
				}
			}
			after[g.Addr] = append(after[g.Addr], s)
		}
	}
	// A new leader, or another look, takes nothing away.
	for uid, a := range plan(services, pools, nil) {
		for _, g := range answers[uid].given {
			if !slices.Contains(a.given, g) {
				t.Errorf("%s: %s has lost %v by another look", at, uid, g)
			}
		}
	}
}
