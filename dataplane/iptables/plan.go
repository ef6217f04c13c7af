package iptables

import (
	"crypto/sha256"
	"encoding/base32"
	"net/netip"

	"github.com/tripod-cluster/tripod/dataplane"
	"github.com/tripod-cluster/tripod/dataplane/netrules"
)

const (
	nat    = "nat"
	filter = "filter"
)

func jump(chain string) netrules.Action { return netrules.Action{Verb: netrules.Jump, Chain: chain} }

// names are the chains of one service.
type names struct{ svc, svl, ext, fw string }

func chainName(prefix, of string) string {
	sum := sha256.Sum256([]byte(of))
	var name [16]byte
	base32.StdEncoding.Encode(name[:], sum[:10])
	return prefix + string(name[:])
}

func namesOf(s *dataplane.Service) names {
	of := s.PortName() + s.Protocol.String()
	return names{
		svc: chainName("KUBE-SVC-", of), svl: chainName("KUBE-SVL-", of),
		ext: chainName("KUBE-EXT-", of), fw: chainName("KUBE-FW-", of),
	}
}

func sepName(s *dataplane.Service, e dataplane.Endpoint) string {
	return chainName("KUBE-SEP-", s.PortName()+s.Protocol.String()+e.Addr.String())
}

// policy is what of the configuration a plan depends on.
type policy struct {
	clusterCIDR   netip.Prefix // of the service's family; invalid: unknown
	masqueradeAll bool
}

// planner builds one service's plan.
type planner struct {
	s   *dataplane.Service
	pol policy
	n   names
	sel dataplane.Selection
	out netrules.Plan

	endpointChains map[string]bool // the endpoint chains in out
}

// plan is pure: the same service and policy give the same plan.
func plan(s *dataplane.Service, pol policy) (netrules.PlanFunc, error) {
	if err := s.Check(); err != nil {
		return nil, err
	}
	return func() *netrules.Plan { return planValid(s, pol) }, nil
}

// planValid plans a Service that has passed Check.
func planValid(s *dataplane.Service, pol policy) *netrules.Plan {
	p := &planner{s: s, endpointChains: map[string]bool{}, pol: pol, n: namesOf(s), sel: s.Select()}
	usesSVC := !s.InternalLocal || s.External()
	usesSVL := s.InternalLocal || (s.External() && s.ExternalLocal)
	if usesSVC && len(p.sel.Cluster) > 0 {
		p.balance(p.n.svc, p.sel.Cluster, !s.InternalLocal)
	}
	if usesSVL && len(p.sel.Local) > 0 {
		p.balance(p.n.svl, p.sel.Local, s.InternalLocal)
	}
	p.internal()
	if s.External() {
		p.external()
	}
	for _, a := range s.Reserved {
		comment := s.PortName() + " loadbalancer IP"
		p.entry(nat, balanced, netrules.Rule{Dst: host(a), Comment: comment, Do: netrules.Action{Verb: netrules.Accept}})
		p.entry(filter, balanced, netrules.Rule{Dst: host(a), Comment: comment, Do: jump(refused)})
	}
	if s.HealthCheckNodePort != 0 {
		p.entry(filter, "KUBE-NODEPORTS", netrules.Rule{
			Proto: uint8(dataplane.TCP), DPort: s.HealthCheckNodePort,
			Comment: s.PortName() + " health check node port", Do: netrules.Action{Verb: netrules.Accept}})
	}
	return &p.out
}

func (p *planner) entry(table, chain string, r netrules.Rule) {
	p.out.Shared = append(p.out.Shared, netrules.Entry{Table: table, Chain: chain, Rule: r})
}

func (p *planner) chain(name string, rules ...netrules.Rule) {
	p.out.Chains = append(p.out.Chains, netrules.Chain{Table: nat, Name: name, Rules: rules})
}

func host(a netip.Addr) netip.Prefix { return netip.PrefixFrom(a, a.BitLen()) }

// to matches the Service's port at one address.
func (p *planner) to(a netip.Addr, comment string, do netrules.Action) netrules.Rule {
	return netrules.Rule{Dst: host(a), Proto: uint8(p.s.Protocol), DPort: p.s.ServicePort,
		Comment: p.s.PortName() + " " + comment, Do: do}
}

// balance makes the chain that spreads connections over endpoints: an endpoint that saw the client lately first,
// then each with the probability that makes all equal. clusterIP: the chain takes connections to the cluster address.
func (p *planner) balance(name string, eps []dataplane.Endpoint, clusterIP bool) {
	rules := make([]netrules.Rule, 0, len(eps)+1)
	if clusterIP {
		mark := p.to(p.s.ClusterIP, "cluster IP", jump("KUBE-MARK-MASQ"))
		switch {
		case p.pol.masqueradeAll:
			rules = append(rules, mark)
		case p.pol.clusterCIDR.IsValid(): // who is no pod may not have a way back but through us
			mark.Src, mark.NotSrc = p.pol.clusterCIDR, true
			rules = append(rules, mark)
		}
	}
	if p.s.AffinityTimeout > 0 {
		for _, e := range eps {
			sep := sepName(p.s, e)
			rules = append(rules, netrules.Rule{
				Recent:  &netrules.Recent{Name: sep, Seconds: uint32(p.s.AffinityTimeout.Seconds())},
				Comment: p.s.PortName() + " -> " + e.Addr.String(), Do: jump(sep)})
		}
	}
	portName := p.s.PortName()
	for i, e := range eps {
		r := netrules.Rule{Comment: portName + " -> " + e.Addr.String()}
		// Only affinity and hairpin traffic need a chain for the endpoint. Every chain and rule slows down all later
		// changes, because the kernel validates the whole table.
		if e.Local || e.Unplaced || p.s.AffinityTimeout > 0 {
			sep := sepName(p.s, e)
			p.endpointChain(sep, e)
			r.Do = jump(sep)
		} else {
			r.Proto, r.Do = uint8(p.s.Protocol), netrules.Action{Verb: netrules.DNAT, To: e.Addr}
		}
		if left := len(eps) - i; left > 1 {
			r.Chance = 1 / float64(left)
		}
		rules = append(rules, r)
	}
	p.out.Chains = append(p.out.Chains, netrules.Chain{Table: nat, Name: name, Rules: rules, Interchangeable: len(eps)})
}

// endpointChain adds the chain of an endpoint, unless the plan already has it.
func (p *planner) endpointChain(sep string, e dataplane.Endpoint) {
	if p.endpointChains[sep] {
		return
	}
	p.endpointChains[sep] = true
	dnat := netrules.Rule{Proto: uint8(p.s.Protocol), Comment: p.s.PortName(),
		Do: netrules.Action{Verb: netrules.DNAT, To: e.Addr}}
	if p.s.AffinityTimeout > 0 {
		dnat.Recent = &netrules.Recent{Name: sep, Set: true}
	}
	p.chain(sep,
		// Hairpin: a pod that reaches itself must not see its own address as the other end.
		netrules.Rule{Src: host(e.Addr.Addr()), Comment: p.s.PortName(), Do: jump("KUBE-MARK-MASQ")},
		dnat)
}

// refusal is what becomes of connections that no endpoint takes: refused at once, or dropped where only this node
// lacks one (a load balancer then tries another node).
func (p *planner) refusal(chosen []dataplane.Endpoint) (comment string, verb netrules.Verb) {
	switch {
	case len(p.sel.Cluster) == 0:
		return "has no endpoints", netrules.Reject
	case len(chosen) == 0:
		return "has no local endpoints", netrules.Drop
	}
	return "", 0
}

func (p *planner) internal() {
	if comment, verb := p.refusal(p.sel.Internal); verb != 0 {
		p.entry(filter, "KUBE-SERVICES", p.to(p.s.ClusterIP, comment, netrules.Action{Verb: verb}))
		return
	}
	chain := p.n.svc
	if p.s.InternalLocal {
		chain = p.n.svl
	}
	p.entry(nat, "KUBE-SERVICES", p.to(p.s.ClusterIP, "cluster IP", jump(chain)))
}

// external makes the way in from outside: node port, external and load balancer addresses.
func (p *planner) external() {
	if len(p.sel.Cluster) > 0 {
		p.externalChain()
	}
	comment, verb := p.refusal(p.sel.External)
	if verb != 0 {
		do := netrules.Action{Verb: verb}
		for _, a := range p.s.VirtualAddrs()[1:] {
			p.entry(filter, "KUBE-EXTERNAL-SERVICES", p.to(a.Addr(), comment, do))
		}
		if p.s.NodePort != 0 {
			p.entry(filter, "KUBE-EXTERNAL-SERVICES", netrules.Rule{DstLocal: true, Proto: uint8(p.s.Protocol),
				DPort: p.s.NodePort, Comment: p.s.PortName() + " " + comment, Do: do})
		}
	}
	if len(p.sel.Cluster) == 0 {
		return
	}
	for _, a := range p.s.ExternalIPs {
		p.entry(nat, "KUBE-SERVICES", p.to(a, "external IP", jump(p.n.ext)))
	}
	for _, a := range p.s.LoadBalancerIPs {
		chain := p.n.ext
		if len(p.s.SourceRanges) > 0 {
			chain = p.n.fw
			p.entry(filter, "KUBE-PROXY-FIREWALL", p.to(a, "traffic not accepted by "+p.n.fw, netrules.Action{Verb: netrules.Drop}))
		}
		p.entry(nat, "KUBE-SERVICES", p.to(a, "loadbalancer IP", jump(chain)))
	}
	if len(p.s.SourceRanges) > 0 && len(p.s.LoadBalancerIPs) > 0 {
		p.firewall()
	}
	if p.s.NodePort != 0 {
		p.entry(nat, "KUBE-NODEPORTS", netrules.Rule{Proto: uint8(p.s.Protocol), DPort: p.s.NodePort,
			Comment: p.s.PortName(), Do: jump(p.n.ext)})
	}
}

func (p *planner) externalChain() {
	name := p.s.PortName()
	if !p.s.ExternalLocal {
		p.chain(p.n.ext,
			netrules.Rule{Comment: "masquerade traffic for " + name + " external destinations", Do: jump("KUBE-MARK-MASQ")},
			netrules.Rule{Do: jump(p.n.svc)})
		return
	}
	// Policy Local keeps the client's address and so stays on this node; pods and the node itself are not bound by it.
	var rules []netrules.Rule
	if p.pol.clusterCIDR.IsValid() {
		rules = append(rules, netrules.Rule{Src: p.pol.clusterCIDR, Comment: "pod traffic for " + name + " external destinations", Do: jump(p.n.svc)})
	}
	rules = append(rules,
		netrules.Rule{SrcLocal: true, Comment: "masquerade LOCAL traffic for " + name + " external destinations", Do: jump("KUBE-MARK-MASQ")},
		netrules.Rule{SrcLocal: true, Comment: "route LOCAL traffic for " + name + " external destinations", Do: jump(p.n.svc)})
	if len(p.sel.Local) > 0 {
		rules = append(rules, netrules.Rule{Do: jump(p.n.svl)})
	}
	p.chain(p.n.ext, rules...)
}

// firewall lets the source ranges through to the load balancer addresses; what it does not match stays
// untranslated and is dropped by KUBE-PROXY-FIREWALL.
func (p *planner) firewall() {
	comment := p.s.PortName() + " loadbalancer IP"
	var rules []netrules.Rule
	for _, r := range p.s.SourceRanges {
		if dataplane.FamilyOf(r.Addr()) == p.s.Family {
			rules = append(rules, netrules.Rule{Src: r, Comment: comment, Do: jump(p.n.ext)})
		}
	}
	for _, a := range p.s.LoadBalancerIPs { // the node itself speaks from the address it speaks to
		rules = append(rules, netrules.Rule{Src: host(a), Comment: comment, Do: jump(p.n.ext)})
	}
	p.chain(p.n.fw, rules...)
}
