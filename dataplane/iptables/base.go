package iptables

import (
	"net/netip"
	"slices"

	"github.com/tripod-cluster/tripod/dataplane"
	"github.com/tripod-cluster/tripod/dataplane/netrules"
	"github.com/tripod-cluster/tripod/internal/host/sysctl"
)

// base is the fixed part of the rules. mark is the bit that asks for masquerading.
func base(f dataplane.Family, cfg Config, mark uint32) netrules.Base {
	nodePorts := nodePortRules(f, cfg)
	marked := func(not bool) *netrules.MarkMatch { return &netrules.MarkMatch{Value: mark, Mask: mark, Not: not} }
	accept := netrules.Action{Verb: netrules.Accept}
	portals := func(table, chain string, state netrules.CTState, comment, to string) netrules.Entry {
		return netrules.Entry{Table: table, Chain: chain, Rule: netrules.Rule{CTState: state, Comment: comment, Do: jump(to)}}
	}
	const svcs, ext, fw, np = "kubernetes service portals", "kubernetes externally-visible service portals",
		"kubernetes load balancer firewall", "kubernetes health check service ports"
	refuse := func(p dataplane.Protocol) netrules.Rule {
		return netrules.Rule{Proto: uint8(p), Do: netrules.Action{Verb: netrules.Reject}}
	}
	b := netrules.Base{
		Chains: []netrules.Chain{
			{Table: nat, Name: "KUBE-MARK-MASQ", Rules: []netrules.Rule{
				{Do: netrules.Action{Verb: netrules.OrMark, Mark: mark}}}},
			{Table: nat, Name: "KUBE-POSTROUTING", Rules: []netrules.Rule{
				{Mark: marked(true), Do: netrules.Action{Verb: netrules.Return}},
				// Cleared, so that a packet that comes by again (a tunnel's) is not masqueraded twice.
				{Do: netrules.Action{Verb: netrules.XorMark, Mark: mark}},
				{Comment: "kubernetes service traffic requiring SNAT", Do: netrules.Action{Verb: netrules.Masquerade}}}},
			{Table: filter, Name: "KUBE-FORWARD", Rules: []netrules.Rule{
				// Replies that conntrack does not recognise would leave untranslated and reset the client's connection.
				{CTState: netrules.Invalid, Do: netrules.Action{Verb: netrules.Drop}},
				{Mark: marked(false), Comment: "kubernetes forwarding rules", Do: accept},
				{CTState: netrules.Related | netrules.Established, Comment: "kubernetes forwarding conntrack rule", Do: accept}}},
			// Pings are answered.
			{Table: filter, Name: refused, Rules: []netrules.Rule{refuse(dataplane.TCP), refuse(dataplane.UDP), refuse(dataplane.SCTP)}},
		},
		Shared: []netrules.Chain{
			{Table: nat, Name: "KUBE-SERVICES", Rules: nodePorts},
			{Table: nat, Name: "KUBE-NODEPORTS"},
			{Table: nat, Name: balanced},
			{Table: filter, Name: balanced},
			{Table: filter, Name: "KUBE-SERVICES"},
			{Table: filter, Name: "KUBE-EXTERNAL-SERVICES"},
			{Table: filter, Name: "KUBE-PROXY-FIREWALL"},
			{Table: filter, Name: "KUBE-NODEPORTS"},
		},
		Jumps: []netrules.Entry{
			portals(nat, "PREROUTING", 0, svcs, "KUBE-SERVICES"),
			portals(nat, "OUTPUT", 0, svcs, "KUBE-SERVICES"),
			portals(nat, "POSTROUTING", 0, "kubernetes postrouting rules", "KUBE-POSTROUTING"),
			portals(filter, "INPUT", netrules.New, fw, "KUBE-PROXY-FIREWALL"),
			portals(filter, "INPUT", 0, np, "KUBE-NODEPORTS"),
			portals(filter, "INPUT", netrules.New, ext, "KUBE-EXTERNAL-SERVICES"),
			portals(filter, "INPUT", netrules.New, "kubernetes load balancers' other ports", balanced),
			portals(filter, "FORWARD", netrules.New, fw, "KUBE-PROXY-FIREWALL"),
			portals(filter, "FORWARD", 0, "kubernetes forwarding rules", "KUBE-FORWARD"),
			portals(filter, "FORWARD", netrules.New, svcs, "KUBE-SERVICES"),
			portals(filter, "FORWARD", netrules.New, ext, "KUBE-EXTERNAL-SERVICES"),
			portals(filter, "OUTPUT", netrules.New, fw, "KUBE-PROXY-FIREWALL"),
			portals(filter, "OUTPUT", netrules.New, svcs, "KUBE-SERVICES"),
		},
		Prefixes: []string{"KUBE-SVC-", "KUBE-SVL-", "KUBE-SEP-", "KUBE-EXT-", "KUBE-FW-"},
	}
	if f == dataplane.IPv4 {
		// route_localnet, which node ports on the loopback need, would let the segment's other machines in to what listens
		// there alone (CVE-2020-8558). Here always, since the setting outlives the configuration that wanted it.
		loopback := netip.MustParsePrefix("127.0.0.0/8")
		b.Chains = append(b.Chains, netrules.Chain{Table: filter, Name: loopbackGuard, Rules: []netrules.Rule{
			{Src: loopback, NotSrc: true, Dst: loopback, CTState: netrules.Related | netrules.Established | netrules.Translated, NotState: true,
				Comment: "block incoming localnet connections", Do: netrules.Action{Verb: netrules.Drop}}}})
		b.Jumps = append(b.Jumps, portals(filter, "INPUT", 0, "kubernetes loopback guard", loopbackGuard))
	}
	return b
}

const (
	// balanced has the addresses that are for Services alone. What is sent there and for no Service's port is not
	// translated to node ports or by anybody else (table nat), and refused (table filter).
	balanced      = "KUBE-BALANCED"
	refused       = "KUBE-REFUSED"
	loopbackGuard = "KUBE-LOCALNET"
	routeLocalnet = "net.ipv4.conf.all.route_localnet"
)

// loopbackNodePorts tells whether node ports are on 127.0.0.1 too.
func (c Config) loopbackNodePorts() bool {
	within := func(p netip.Prefix) bool { return p.Overlaps(netip.MustParsePrefix("127.0.0.0/8")) }
	return c.LocalhostNodePorts && (len(c.NodePortAddresses) == 0 || slices.ContainsFunc(c.NodePortAddresses, within))
}

// nodePortRules lead packets for this node to KUBE-NODEPORTS, but for those to addresses that are for Services alone.
func nodePortRules(f dataplane.Family, cfg Config) []netrules.Rule {
	const comment = "kubernetes service nodeports; NOTE: this must be the last rule in this chain"
	rule := netrules.Rule{DstLocal: true, Comment: comment, Do: jump("KUBE-NODEPORTS")}
	if f == dataplane.IPv6 {
		rule.NotDstNet = netip.MustParsePrefix("::1/128")
	} else if !cfg.LocalhostNodePorts {
		rule.NotDstNet = netip.MustParsePrefix("127.0.0.0/8")
	}
	rules := []netrules.Rule{{Comment: "kubernetes load balancers' other ports", Do: jump(balanced)}}
	if len(cfg.NodePortAddresses) == 0 {
		return append(rules, rule)
	}
	if slices.ContainsFunc(cfg.NodePortAddresses, rule.NotDstNet.Overlaps) { // a rule of iptables has one destination
		rules = append(rules, netrules.Rule{Dst: rule.NotDstNet, Comment: "no node ports on the loopback", Do: netrules.Action{Verb: netrules.Return}})
	}
	for _, p := range cfg.NodePortAddresses {
		if dataplane.FamilyOf(p.Addr()) == f {
			r := rule
			r.NotDstNet, r.Dst = netip.Prefix{}, p.Masked()
			rules = append(rules, r)
		}
	}
	return rules
}

// settings are what the rules need of the kernel. A read-only /proc/sys (a container) is the operator's choice.
func settings(cfg Config, ipv6 bool) []sysctl.Setting {
	// Without it the replies between pods of one bridge are not translated back.
	out := []sysctl.Setting{{Name: "net.bridge.bridge-nf-call-iptables", Value: "1", Optional: true}}
	if ipv6 {
		out = append(out, sysctl.Setting{Name: "net.bridge.bridge-nf-call-ip6tables", Value: "1", Optional: true})
	}
	if cfg.loopbackNodePorts() {
		out = append(out, sysctl.Setting{Name: routeLocalnet, Value: "1", Optional: true})
	}
	return out
}
