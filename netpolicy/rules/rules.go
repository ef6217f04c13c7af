// Package rules turns a netpolicy.State into rules of the kernel: one table of nf_tables for each IP family, which is
// there only while a pod of the node is isolated.
//
// Maps lead from the address of an isolated pod to a chain for all pods with the same policies. It has what these allow,
// by ports, with sets of peers. So a pod that comes or goes elsewhere changes an element, and a packet costs about as much
// under a thousand policies as under ten.
//
// Rules read the connection that a packet belongs to, not the packet: who asked, and who answers after Services were
// translated. So replies pass with what they answer, and a connection that a new policy forbids is cut in both directions
// with its next packet.
//
// The cluster's policies are a chain for each tier, before and behind those rules. They alone keep a pod from its own node;
// what the node asks of its pods is never judged.
package rules

import (
	"maps"
	"net/netip"
	"slices"

	"github.com/tripod-cluster/tripod/netpolicy"
	"github.com/tripod-cluster/tripod/netrules"
)

// Name is the table's.
const Name = "tripod_policy"

const (
	// priority is behind iptables' filter table: what others refuse is not judged again.
	priority = 10
	// behindIPVS is where what is for a Service, whose address is the node's then, has been taken out of the node's input.
	behindIPVS = 110
	// lookups are how many sets of peers are looked into one by one. More are one set for the pod: it has all their
	// elements again.
	lookups = 8
)

// direction is what differs between a pod's egress, its ingress, and its egress to its own node.
type direction struct {
	name     string             // of the map
	end      netrules.Direction // of the connection, whose source is the pod
	peer     netrules.Direction // whose source is the peer
	dst      bool               // the pod is the packet's destination, if that is of no connection
	toNode   bool
	isolated func(*netpolicy.Pod) []string
	rules    func(*netpolicy.Policy) []netpolicy.Rule
}

var directions = func() []direction {
	egress := direction{"egress", netrules.Original, netrules.Reply, false, false, func(p *netpolicy.Pod) []string { return p.Egress }, func(p *netpolicy.Policy) []netpolicy.Rule { return p.Egress }}
	ingress := direction{"ingress", netrules.Reply, netrules.Original, true, false, func(p *netpolicy.Pod) []string { return p.Ingress }, func(p *netpolicy.Policy) []netpolicy.Rule { return p.Ingress }}
	node := egress
	node.name, node.toNode = "node", true
	return []direction{egress, ingress, node}
}()

// Planner plans for one Table, and remembers what it made.
type Planner struct {
	Family netrules.Family
	Bridge string // that joins the node's pods; "": none does

	planned *netpolicy.State
	content netrules.Content
	unions  map[string]*union // by name in the kernel
	chains  map[string]*chain
}

func (p *Planner) mine(a netip.Addr) bool { return a.Is4() == (p.Family == netrules.IPv4) }

func (p *Planner) address() netrules.Datatype {
	if p.Family == netrules.IPv4 {
		return netrules.TypeIPv4
	}
	return netrules.TypeIPv6
}

// Plan is what the table must hold. It is empty where no policy is about a pod. The next Plan changes its sets.
func (p *Planner) Plan(s *netpolicy.State) netrules.Content {
	if was := p.planned; was == nil || !maps.Equal(was.Policies, s.Policies) || !maps.EqualFunc(was.Pods, s.Pods, (*netpolicy.Pod).Equal) {
		p.content = p.build(s)
	}
	p.planned = s
	for _, u := range p.unions {
		p.follow(u, s)
	}
	return p.content
}

// build makes all but the members of sets.
func (p *Planner) build(s *netpolicy.State) netrules.Content {
	if p.planned == nil {
		p.unions, p.chains = map[string]*union{}, map[string]*chain{}
	}
	b := &builder{p: p, s: s, c: netrules.Content{Sets: map[string]*netrules.Set{}, Chains: map[string]netrules.TableChain{}}}
	self := &netrules.Set{Key: []netrules.Datatype{p.address(), p.address()}, Elements: map[string]string{}}
	for _, d := range directions {
		pods := &netrules.Set{Key: []netrules.Datatype{p.address()}, Verdicts: true, Elements: map[string]string{}}
		for _, pod := range s.Pods {
			for _, a := range pod.Addrs {
				if !p.mine(a) {
					continue
				}
				if chain := b.pod(d, pod); chain != "" {
					key := string(a.AsSlice())
					pods.Elements[key], self.Elements[key+key] = chain, ""
				}
			}
		}
		if len(pods.Elements) > 0 {
			b.c.Sets[d.name], b.c.Sets["self"] = pods, self
			b.enter(d)
		}
	}
	maps.DeleteFunc(p.unions, func(name string, _ *union) bool { return b.c.Sets[name] == nil })
	maps.DeleteFunc(p.chains, func(name string, _ *chain) bool { return b.c.Chains[name].Rules == nil })
	b.link()
	return b.c
}

type builder struct {
	p    *Planner
	s    *netpolicy.State
	c    netrules.Content
	sets map[string]*netrules.Set // of the chain that is being made
}

// hook makes a chain that the kernel calls. Each direction has its own: what one accepts comes to the other.
func (b *builder) hook(name string, hook uint32, rules ...netrules.TableRule) {
	h := &netrules.Hook{Type: "filter", Hook: hook, Priority: priority}
	if hook == netrules.HookInput {
		h.Priority = behindIPVS
	}
	if b.p.Family == netrules.IPv6 { // rules of IPv4 never see ARP
		rules = slices.Insert(rules, 0, rule("neighbours find each other", netrules.Accept, netrules.NeighbourDiscovery()))
	}
	b.c.Chains[name] = netrules.TableChain{Hook: h, Rules: rules}
}

// enter leads the packets of a direction to its map.
func (b *builder) enter(d direction) {
	tracked := netrules.TableRule{Matches: []netrules.Match{netrules.FlowSourceMap(b.p.Family, d.end, d.name)}}
	if d.toNode {
		names := b.rules(d, &group{ports: netpolicy.Rule{Ports: netpolicy.DNS}, anyone: true, by: "the cluster's DNS"}, netrules.Accept)
		b.hook("input-"+d.name, netrules.HookInput, append(names, tracked)...)
		return
	}
	untracked := netrules.TableRule{Matches: []netrules.Match{netrules.Untracked(), netrules.AddrMap(b.p.Family, d.dst, d.name)}}
	b.hook("forward-"+d.name, netrules.HookForward, tracked, untracked)
	// Services by IPVS send on what they translated as if this host had made it.
	b.hook("output-"+d.name, netrules.HookOutput, rule("the node reaches its pods", netrules.Accept, netrules.FromThisHost()), tracked, untracked)
}
