package ipvs

import (
	"net/netip"

	"golang.org/x/sys/unix"

	"github.com/tripod-cluster/tripod/dataplane"
	"github.com/tripod-cluster/tripod/dataplane/netrules"
)

// base is the fixed number of rules over the sets. numbers are the sets' indexes in the kernel.
func base(f dataplane.Family, clusterCIDR netip.Prefix, masqueradeAll bool, mark uint32, numbers map[setName]uint16) netrules.Base {
	match := func(n setName, not bool, dirs ...string) netrules.SetMatch {
		return netrules.SetMatch{Name: n.of(f), Index: numbers[n], Dirs: dirs, Not: not}
	}
	to := func(n setName) []netrules.SetMatch { return []netrules.SetMatch{match(n, false, "dst", "dst")} }
	do := func(v netrules.Verb) netrules.Action { return netrules.Action{Verb: v} }
	ask := netrules.Action{Verb: netrules.OrMark, Mark: mark}
	marked := func(not bool) *netrules.MarkMatch { return &netrules.MarkMatch{Value: mark, Mask: mark, Not: not} }
	jump := func(table, chain, comment, target string) netrules.Entry {
		return netrules.Entry{Table: table, Chain: chain, Rule: netrules.Rule{Comment: comment,
			Do: netrules.Action{Verb: netrules.Jump, Chain: target}}}
	}

	services := []netrules.Rule{{Sets: to(setExternal), Comment: "kubernetes service external destinations", Do: ask}}
	cluster := netrules.Rule{Sets: to(setCluster), Comment: "kubernetes service cluster IP", Do: ask}
	// The node itself speaks from the cluster address, which is its own: no endpoint could answer that.
	self := cluster
	self.SrcLocal = true
	services = append(services, self)
	switch {
	case masqueradeAll:
		services = append(services, cluster)
	case clusterCIDR.IsValid():
		cluster.Src, cluster.NotSrc = clusterCIDR, true
		services = append(services, cluster)
	}
	// Service addresses are local, so a later hostPort rule would take their traffic before IPVS sees it (CVE-2019-9946).
	for _, set := range []setName{setActive, setRefuse, setDrop} {
		services = append(services, netrules.Rule{Sets: to(set), Comment: "kubernetes services take precedence over host ports", Do: do(netrules.Accept)})
	}
	return netrules.Base{
		Chains: []netrules.Chain{
			{Table: "nat", Name: "KUBE-IPVS-SERVICES", Rules: services},
			{Table: "nat", Name: "KUBE-IPVS-POSTROUTING", Rules: []netrules.Rule{
				{Sets: []netrules.SetMatch{match(setLoop, false, "dst", "dst", "src")},
					Comment: "kubernetes endpoint that reaches itself", Do: do(netrules.Masquerade)},
				{Mark: marked(true), Do: do(netrules.Return)},
				{Do: netrules.Action{Verb: netrules.XorMark, Mark: mark}},
				{Comment: "kubernetes service traffic requiring SNAT", Do: do(netrules.Masquerade)}}},
			{Table: "filter", Name: "KUBE-IPVS-FILTER", Rules: []netrules.Rule{
				{CTState: netrules.New, Sets: []netrules.SetMatch{match(setGuarded, false, "dst", "dst"), match(setSources, true, "dst", "dst", "src")},
					Comment: "kubernetes load balancer source ranges", Do: do(netrules.Drop)},
				{CTState: netrules.New, Sets: to(setDrop), Comment: "no local endpoints", Do: do(netrules.Drop)},
				{CTState: netrules.New, Sets: to(setRefuse), Comment: "no endpoints", Do: do(netrules.Reject)},
				{Proto: pings(f), Comment: "kubernetes service addresses answer pings", Do: do(netrules.Return)},
				// The node's own daemons must not answer on service addresses.
				{CTState: netrules.New, Sets: []netrules.SetMatch{match(setAddrs, false, "dst"), match(setActive, true, "dst", "dst")},
					Comment: "no service port, or no endpoints", Do: do(netrules.Reject)}}},
			{Table: "filter", Name: "KUBE-IPVS-FORWARD", Rules: []netrules.Rule{
				{Mark: marked(false), Comment: "kubernetes forwarding rules", Do: do(netrules.Accept)},
				{CTState: netrules.Related | netrules.Established, Comment: "kubernetes forwarding conntrack rule", Do: do(netrules.Accept)}}},
		},
		Jumps: []netrules.Entry{
			jump("nat", "PREROUTING", "kubernetes service portals", "KUBE-IPVS-SERVICES"),
			jump("nat", "OUTPUT", "kubernetes service portals", "KUBE-IPVS-SERVICES"),
			jump("nat", "POSTROUTING", "kubernetes postrouting rules", "KUBE-IPVS-POSTROUTING"),
			jump("filter", "INPUT", "kubernetes ipvs access filter", "KUBE-IPVS-FILTER"),
			jump("filter", "FORWARD", "kubernetes forwarding rules", "KUBE-IPVS-FORWARD"),
		},
	}
}

// pings is the protocol of ICMP.
func pings(f dataplane.Family) uint8 {
	if f == dataplane.IPv6 {
		return unix.IPPROTO_ICMPV6
	}
	return unix.IPPROTO_ICMP
}
