// Package rules compiles a netpolicy.State to nftables rules. There is one table per IP family, which exists only while
// a local pod is isolated.
//
// Verdict maps lead from an isolated pod's address to a chain shared by all pods with the same policies. The chain
// groups the allowed traffic by port and looks peers up in sets. Adding or removing a remote pod therefore changes one
// set element, and a packet costs about the same with a thousand policies as with ten.
//
// Rules match the packet's conntrack entry instead of its headers: the client, and the server after Service
// translation. Replies of allowed connections therefore pass, and a connection that a new policy forbids is blocked in
// both directions from its next packet.
//
// ClusterNetworkPolicies get one chain per tier: Admin before the NetworkPolicy rules and Baseline after them. Only
// they can block traffic from a pod to its own node. Traffic from the node to its pods is always allowed.
package rules

import (
	"maps"
	"net/netip"
	"slices"

	"github.com/tripod-cluster/tripod/dataplane/netpolicy"
	"github.com/tripod-cluster/tripod/dataplane/netrules"
)

// Name is the name of the nftables table.
const Name = "tripod_policy"

const (
	// hookPriority runs after iptables' filter table, so that packets dropped there are not evaluated.
	hookPriority = 10
	// priorityAfterIPVS runs after IPVS has taken Service traffic, which is addressed to the node, out of the input
	// hook.
	priorityAfterIPVS = 110
	// maxSetLookups is the number of peer sets that are checked one by one. More are merged into one set, which
	// duplicates their elements.
	maxSetLookups = 8
)

// direction describes one kind of filtered traffic: a pod's egress, its ingress, or its egress to its own node.
type direction struct {
	name                   string             // name of the verdict map
	podConntrackDirection  netrules.Direction // the conntrack direction whose source is the pod
	peerConntrackDirection netrules.Direction // the conntrack direction whose source is the peer
	podIsDestination       bool               // for untracked packets, whether the pod is the destination
	toNode                 bool
	isolatingPolicies      func(*netpolicy.Pod) []string
	rules                  func(*netpolicy.Policy) []netpolicy.Rule
}

var directions = func() []direction {
	egress := direction{"egress", netrules.Original, netrules.Reply, false, false, func(p *netpolicy.Pod) []string { return p.Egress }, func(p *netpolicy.Policy) []netpolicy.Rule { return p.Egress }}
	ingress := direction{"ingress", netrules.Reply, netrules.Original, true, false, func(p *netpolicy.Pod) []string { return p.Ingress }, func(p *netpolicy.Policy) []netpolicy.Rule { return p.Ingress }}
	node := egress
	node.name, node.toNode = "node", true
	return []direction{egress, ingress, node}
}()

// Planner computes the content of one Table, and caches chains and sets between calls.
type Planner struct {
	Family netrules.Family
	Bridge string // name of the pod bridge, or empty if there is none

	lastPlannedState *netpolicy.State
	content          netrules.Content
	unionSets        map[string]*unionSet // by name in the kernel
	chains           map[string]*chain
}

func (p *Planner) inFamily(a netip.Addr) bool { return a.Is4() == (p.Family == netrules.IPv4) }

func (p *Planner) addrType() netrules.Datatype {
	if p.Family == netrules.IPv4 {
		return netrules.TypeIPv4
	}
	return netrules.TypeIPv6
}

// Plan returns the table's desired content, which is empty if no policy selects a pod. The next call modifies the
// returned sets.
func (p *Planner) Plan(s *netpolicy.State) netrules.Content {
	if was := p.lastPlannedState; was == nil || !maps.Equal(was.Policies, s.Policies) || !maps.EqualFunc(was.Pods, s.Pods, (*netpolicy.Pod).Equal) {
		p.content = p.build(s)
	}
	p.lastPlannedState = s
	for _, u := range p.unionSets {
		p.syncUnionSet(u, s)
	}
	return p.content
}

// build compiles everything except the members of the address sets.
func (p *Planner) build(s *netpolicy.State) netrules.Content {
	if p.lastPlannedState == nil {
		p.unionSets, p.chains = map[string]*unionSet{}, map[string]*chain{}
	}
	b := &builder{planner: p, state: s, content: netrules.Content{Sets: map[string]*netrules.Set{}, Chains: map[string]netrules.TableChain{}}}
	self := &netrules.Set{Key: []netrules.Datatype{p.addrType(), p.addrType()}, Elements: map[string]string{}}
	for _, d := range directions {
		pods := &netrules.Set{Key: []netrules.Datatype{p.addrType()}, Verdicts: true, Elements: map[string]string{}}
		for _, pod := range s.Pods {
			for _, a := range pod.Addrs {
				if !p.inFamily(a) {
					continue
				}
				if chain := b.addPodChain(d, pod); chain != "" {
					key := string(a.AsSlice())
					pods.Elements[key], self.Elements[key+key] = chain, ""
				}
			}
		}
		if len(pods.Elements) > 0 {
			b.content.Sets[d.name], b.content.Sets["self"] = pods, self
			b.addEntryChains(d)
		}
	}
	maps.DeleteFunc(p.unionSets, func(name string, _ *unionSet) bool { return b.content.Sets[name] == nil })
	maps.DeleteFunc(p.chains, func(name string, _ *chain) bool { return b.content.Chains[name].Rules == nil })
	b.blockLinkLocal()
	return b.content
}

type builder struct {
	planner          *Planner
	state            *netpolicy.State
	content          netrules.Content
	currentChainSets map[string]*netrules.Set // the sets of the chain being built
}

// addBaseChain adds a chain on a netfilter hook. Each direction has its own, so a packet that one accepts still
// traverses the other.
func (b *builder) addBaseChain(name string, hook uint32, rules ...netrules.TableRule) {
	h := &netrules.Hook{Type: "filter", Hook: hook, Priority: hookPriority}
	if hook == netrules.HookInput {
		h.Priority = priorityAfterIPVS
	}
	if b.planner.Family == netrules.IPv6 { // IPv4 needs no such rule, because ARP bypasses these hooks.
		rules = slices.Insert(rules, 0, verdictRule("neighbours find each other", netrules.Accept, netrules.NeighbourDiscovery()))
	}
	b.content.Chains[name] = netrules.TableChain{Hook: h, Rules: rules}
}

// addEntryChains adds the base chains that send a direction's packets to its verdict map.
func (b *builder) addEntryChains(d direction) {
	tracked := netrules.TableRule{Matches: []netrules.Match{netrules.FlowSourceMap(b.planner.Family, d.podConntrackDirection, d.name)}}
	if d.toNode {
		dnsRules := b.peerGroupRules(d, &peerGroup{ports: netpolicy.Rule{Ports: netpolicy.DNS}, matchesAnyPeer: true, comment: "the cluster's DNS"}, netrules.Accept)
		b.addBaseChain("input-"+d.name, netrules.HookInput, append(dnsRules, tracked)...)
		return
	}
	untracked := netrules.TableRule{Matches: []netrules.Match{netrules.Untracked(), netrules.AddrMap(b.planner.Family, d.podIsDestination, d.name)}}
	b.addBaseChain("forward-"+d.name, netrules.HookForward, tracked, untracked)
	// IPVS sends translated packets through the output hook, like locally generated ones.
	b.addBaseChain("output-"+d.name, netrules.HookOutput, verdictRule("the node reaches its pods", netrules.Accept, netrules.FromThisHost()), tracked, untracked)
}
