package network

import (
	"context"
	"errors"
	"net/netip"

	"golang.org/x/sys/unix"

	"github.com/tripod-cluster/tripod/dataplane/netrules"
)

const (
	natTable     = "tripod_net"
	natChain     = "postrouting"
	nodeSet      = "nodes"
	forwardChain = "TRIPOD-FORWARD"
	inputChain   = "TRIPOD-INPUT"
)

// ofTheLink are destinations that pods reach across their bridge, which shows them to the rules too.
var ofTheLink = map[family]netip.Prefix{
	ipv4: netip.MustParsePrefix("224.0.0.0/4"),
	ipv6: netip.MustParsePrefix("fe00::/7"), // link-local and multicast
}

// firewall holds the rules of the pod network in one family: an nf_tables table of our own for masquerading, and chains
// in iptables' filter table, since an accept in a table of our own would not outdo a DROP policy there.
type firewall struct {
	owner   *netrules.Owner
	family  family
	cluster netip.Prefix // invalid: the cluster lacks the family, and there are no rules

	// What was written.
	table   *netrules.ProtectedTable
	damaged bool                          // the table is no longer intact
	tails   map[string]netrules.TailChain // by hook
}

func newFirewalls(owner *netrules.Owner, cluster []netip.Prefix) (out []*firewall) {
	for _, f := range families {
		out = append(out, &firewall{owner: owner, family: f, cluster: firstPrefixOfFamily(f, cluster), tails: map[string]netrules.TailChain{}})
	}
	return out
}

// apply writes the rules of the built-in network; a plan without a block of the family has none.
func (f *firewall) apply(ctx context.Context, p plan) error {
	block := firstPrefixOfFamily(f.family, p.blocks)
	if f.tableLost() {
		f.close() // a new one writes all of it
	}
	missing := false
	if f.table == nil {
		t, err := netrules.OpenProtectedTable(f.owner, f.family, natTable)
		if err != nil {
			return err
		}
		masquerades, _ := t.HasRules(natChain) // After an error, the rule may be missing.
		f.table, missing = t, !masquerades
	}
	if !block.IsValid() {
		defer f.close()
		return errors.Join(f.table.Delete(), f.accept("FORWARD", forwardChain))
	}
	err := f.table.Apply(ctx, f.content(block, p.direct))
	if err != nil {
		f.close()
	} else if missing {
		f.flushUnmasqueradedFlows(block, p.direct)
	}
	return errors.Join(err, f.accept("FORWARD", forwardChain,
		netrules.Rule{Src: f.cluster, Comment: "tripod: from pods"},
		netrules.Rule{Dst: f.cluster, Comment: "tripod: to pods"}))
}

// content makes traffic of pods here that leaves the cluster carry the node's address, and lets no pod tell others of
// routes.
func (f *firewall) content(block netip.Prefix, direct []netip.Addr) netrules.Content {
	const sourceNAT, raw = 100, -300         // NF_IP_PRI_NAT_SRC, NF_IP_PRI_RAW
	const advertisement, redirect = 134, 137 // RFC 4861
	nodes := &netrules.Set{Key: []netrules.Datatype{netrules.TypeIPv4}, Elements: map[string]string{}}
	for _, a := range direct {
		if familyOf(a) == f.family {
			nodes.Elements[string(a.AsSlice())] = ""
		}
	}
	chains := map[string]netrules.TableChain{natChain: {
		Hook: &netrules.Hook{Type: "nat", Hook: netrules.HookPostrouting, Priority: sourceNAT},
		Rules: []netrules.TableRule{{Comment: "tripod: pods leave the cluster as their node", Matches: []netrules.Match{
			netrules.From(f.family, block), netrules.Outside(f.family, f.cluster), netrules.Outside(f.family, ofTheLink[f.family]),
			netrules.NotTo(f.family, nodeSet), netrules.Count(), netrules.MasqueradeFully(),
		}}},
	}}
	if f.family == ipv6 {
		nodes.Key[0] = netrules.TypeIPv6
		guard := netrules.TableChain{Hook: &netrules.Hook{Type: "filter", Hook: netrules.HookPrerouting, Priority: raw}}
		for _, typ := range []uint8{advertisement, redirect} {
			guard.Rules = append(guard.Rules, netrules.TableRule{Comment: "tripod: pods are no routers", Matches: []netrules.Match{
				netrules.ICMPv6From(cniBridge, typ), netrules.Count(), netrules.Verdict(netrules.Drop, ""),
			}})
		}
		chains["prerouting"] = guard
	}
	return netrules.Content{Sets: map[string]*netrules.Set{nodeSet: nodes}, Chains: chains}
}

// acceptInput accepts what pods must reach on the hosts themselves: the cluster's DNS on this node, and the API, whose
// Service leads to the hosts' own addresses. Without dns, or with port 0, there is none.
func (f *firewall) acceptInput(dns netip.Addr, api int) error {
	if !f.cluster.IsValid() {
		return f.accept("INPUT", inputChain)
	}
	var rules []netrules.Rule
	if dns.IsValid() && familyOf(dns) == f.family {
		for _, proto := range []uint8{unix.IPPROTO_UDP, unix.IPPROTO_TCP} {
			rules = append(rules, netrules.Rule{Dst: hostPrefix(dns), Proto: proto, DPort: 53, Comment: "tripod: cluster DNS"})
		}
	}
	if api != 0 {
		rules = append(rules, netrules.Rule{Src: f.cluster, Proto: unix.IPPROTO_TCP, DPort: uint16(api), Comment: "tripod: API for pods"})
	}
	if f.family == ipv6 { // unlike ARP, it passes the rules
		rules = append(rules, netrules.Rule{Src: f.cluster, Proto: unix.IPPROTO_ICMPV6, Comment: "tripod: neighbour discovery of pods"})
	}
	return f.accept("INPUT", inputChain, rules...)
}

// accept accepts what these rules match at the end of a built-in chain: what an operator or a Service's rules refuse
// stays refused. Without rules, our chain goes.
func (f *firewall) accept(hook, chain string, rules ...netrules.Rule) error {
	for i := range rules {
		rules[i].Do.Verb = netrules.Accept
	}
	t := netrules.TailChain{Family: f.family, Hook: hook, Chain: chain, Comment: "tripod: pod network", Rules: rules}
	delete(f.tails, hook)
	err := t.Ensure()
	if err == nil && len(rules) > 0 {
		f.tails[hook] = t
	}
	return err
}

// lost tells that somebody has removed what was written, or come before it. Others flush: a restart of
// nftables.service begins with it.
func (f *firewall) lost() bool {
	for _, t := range f.tails {
		if intact, err := t.Intact(); err == nil && !intact {
			return true
		}
	}
	return f.tableLost()
}

func (f *firewall) tableLost() bool {
	if f.table == nil {
		return false
	}
	if intact, err := f.table.Intact(); err == nil && !intact {
		f.damaged = true
	}
	return f.damaged
}

// close leaves the rules as they are.
func (f *firewall) close() {
	if f.table != nil {
		_ = f.table.Close() // a socket with nothing under way
		f.table, f.damaged = nil, false
	}
}

// removeRules takes away every rule that this package writes.
func removeRules() error {
	var errs []error
	for _, f := range newFirewalls(nil, nil) {
		errs = append(errs, f.apply(context.Background(), plan{}), f.acceptInput(netip.Addr{}, 0))
	}
	return errors.Join(errs...)
}
