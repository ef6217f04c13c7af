package netpolicy

import (
	"encoding/json"
	"math/rand/v2"
	"net/netip"
	"reflect"
	"testing"
)

func randomState(r *rand.Rand) *State {
	s := &State{Any: r.IntN(5) > 0, Pods: map[string]*Pod{}, Policies: map[string]*Policy{}, Sets: map[string]*Set{}}
	addr := func() netip.Addr { return netip.AddrFrom4([4]byte{10, 0, 0, byte(r.IntN(4))}) }
	for _, k := range []string{"a", "b", "c"} {
		if r.IntN(2) == 0 {
			s.Pods[k] = &Pod{Name: "ns/" + k, Addrs: []netip.Addr{addr()}, Ingress: []string{"ns/p"}, Cluster: []string{"a", "b"}[r.IntN(2):]}
		}
		if r.IntN(2) == 0 {
			s.Policies[k] = &Policy{Egress: []Rule{{Peers: k, Ports: []Ports{{Protocol: TCP, First: uint16(r.IntN(2) + 1), Last: 9}}}}}
		}
		if r.IntN(2) == 0 {
			s.Sets[k] = NewSet()
			for range r.IntN(4) {
				s.Sets[k] = s.Sets[k].After(SetChange{Add: []Member{{Addr: addr()}, {Addr: netip.MustParseAddr("fd00::1"), Protocol: UDP, Port: uint16(r.IntN(3))}}})
			}
		}
	}
	return s
}

// Applying all updates yields the latest State, also after a JSON round trip.
func TestDiff_RoundTrip(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 14))
	var got, before *State
	for range 500 {
		now := randomState(r)
		b, err := json.Marshal(Diff(before, now))
		if err != nil {
			t.Fatal(err)
		}
		u := &Update{}
		if err := json.Unmarshal(b, u); err != nil {
			t.Fatal(err)
		}
		got = got.After(u)
		if !reflect.DeepEqual(got, now) {
			t.Fatalf("after %s\ngot  %+v\nwant %+v", b, got, now)
		}
		if !Diff(got, now).Empty(now.Any) {
			t.Fatal("there is a difference between equal states")
		}
		before = now
	}
	b, err := json.Marshal(before)
	if err != nil {
		t.Fatal(err)
	}
	read := &State{}
	if err := json.Unmarshal(b, read); err != nil {
		t.Fatal(err)
	}
	if d := Diff(before, read); !d.Empty(before.Any) {
		t.Errorf("a State read from a file differs: %+v", d)
	}
}

func TestRanges_MatchBlocks(t *testing.T) {
	r := rand.New(rand.NewPCG(2, 14))
	prefix := func() netip.Prefix {
		return netip.PrefixFrom(netip.AddrFrom4([4]byte{255, 255, 255, byte(r.IntN(256))}), 24+r.IntN(9)).Masked()
	}
	for range 500 {
		var blocks []Block
		for range r.IntN(4) {
			b := Block{CIDR: prefix()}
			for range r.IntN(3) {
				b.Except = append(b.Except, prefix())
			}
			blocks = append(blocks, b)
		}
		ranges := Ranges(blocks, true)
		for i := range 256 {
			a := netip.AddrFrom4([4]byte{255, 255, 255, byte(i)})
			want, got := false, 0
			for _, b := range blocks {
				want = want || b.Contains(a)
			}
			for _, x := range ranges {
				if x.First.Compare(a) <= 0 && a.Compare(x.Last) <= 0 {
					got++
				}
			}
			if want != (got == 1) || got > 1 {
				t.Fatalf("%v: %s is in %d of %v, want contained once: %v", blocks, a, got, ranges, want)
			}
		}
	}
}
