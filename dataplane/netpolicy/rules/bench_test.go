package rules

import (
	"fmt"
	"net/netip"
	"testing"

	"github.com/tripod-cluster/tripod/dataplane/netpolicy"
	"github.com/tripod-cluster/tripod/dataplane/netrules"
)

// largeState returns a State with 100 pods, each isolated by all n policies. Each policy allows ten peers.
func largeState(n int) *netpolicy.State {
	st := &netpolicy.State{Any: true, Pods: map[string]*netpolicy.Pod{}, Policies: map[string]*netpolicy.Policy{}, Sets: map[string]*netpolicy.Set{}}
	var names []string
	for i := range n {
		name := fmt.Sprintf("test/p%04d", i)
		names = append(names, name)
		var members []netpolicy.Member
		for k := range 10 {
			members = append(members, netpolicy.Member{Addr: netip.AddrFrom4([4]byte{10, 245, byte(i), byte(k)})})
		}
		st.Sets[name] = netpolicy.NewSet(members...)
		st.Policies[name] = &netpolicy.Policy{Ingress: []netpolicy.Rule{{Peers: name, AnyPort: true}}}
	}
	for i := range 100 {
		st.Pods[fmt.Sprint(i)] = &netpolicy.Pod{Name: fmt.Sprint("test/", i), Addrs: []netip.Addr{netip.AddrFrom4([4]byte{10, 244, 1, byte(100 + i)})}, Ingress: names}
	}
	return st
}

func BenchmarkWrite1000Policies(b *testing.B) {
	st := largeState(1000)
	for b.Loop() {
		t, err := netrules.OpenTable(netrules.IPv4, Name)
		if err != nil {
			b.Fatal(err)
		}
		p := Planner{Family: netrules.IPv4}
		if err := t.Apply(b.Context(), p.Plan(st)); err != nil {
			b.Fatal(err)
		}
		t.Close()
	}
	deleteTable(b)
}

func BenchmarkChangeAmong1000Policies(b *testing.B) {
	benchmarkUpdates(b, largeState(1000), addPeerUpdate)
}

func BenchmarkChangeAmong30000Pods(b *testing.B) {
	var all []netpolicy.Member
	for i := range 30000 {
		all = append(all, netpolicy.Member{Addr: netip.AddrFrom4([4]byte{10, 247, byte(i >> 8), byte(i)})})
	}
	st := largeState(1)
	st.Sets["test/p0000"] = netpolicy.NewSet(all...)
	benchmarkUpdates(b, st, addPeerUpdate)
}

func addPeerUpdate(i int) *netpolicy.Update {
	return &netpolicy.Update{Any: true, Sets: map[string]*netpolicy.SetChange{"test/p0000": {Add: []netpolicy.Member{{Addr: netip.AddrFrom4([4]byte{10, 246, byte(i >> 8), byte(i)})}}}}}
}

// benchmarkUpdates applies one update per iteration.
func benchmarkUpdates(b *testing.B, st *netpolicy.State, next func(int) *netpolicy.Update) {
	t, err := netrules.OpenTable(netrules.IPv4, Name)
	if err != nil {
		b.Fatal(err)
	}
	defer t.Close()
	p := Planner{Family: netrules.IPv4}
	if err := t.Apply(b.Context(), p.Plan(st)); err != nil {
		b.Fatal(err)
	}
	i := 0
	for b.Loop() {
		i++
		st = st.After(next(i))
		if err := t.Apply(b.Context(), p.Plan(st)); err != nil {
			b.Fatal(err)
		}
	}
	deleteTable(b)
}

func deleteTable(b *testing.B) {
	t, err := netrules.OpenTable(netrules.IPv4, Name)
	if err != nil {
		b.Fatal(err)
	}
	defer t.Close()
	if err := t.Delete(); err != nil {
		b.Fatal(err)
	}
}

// BenchmarkPolicyAmong1000: each pod has ten policies of its own, each for its own ports, and one of them changes.
func BenchmarkPolicyAmong1000(b *testing.B) {
	st := largeState(1000)
	at := func(name string, port int) *netpolicy.Policy {
		n := uint16(port)
		return &netpolicy.Policy{Ingress: []netpolicy.Rule{{Peers: name, Ports: []netpolicy.Ports{{Protocol: netpolicy.TCP, First: n, Last: n}, {Protocol: netpolicy.UDP, First: n, Last: n}}}}}
	}
	for i := range 100 {
		pod := st.Pods[fmt.Sprint(i)]
		pod.Ingress = pod.Ingress[10*i:][:10]
		for k, name := range pod.Ingress {
			st.Policies[name] = at(name, 1+k)
		}
	}
	benchmarkUpdates(b, st, func(i int) *netpolicy.Update {
		return &netpolicy.Update{Any: true, Policies: map[string]*netpolicy.Policy{"test/p0000": at("test/p0000", 100+i%2)}}
	})
}
