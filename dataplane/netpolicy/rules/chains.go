package rules

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/tripod-cluster/tripod/dataplane/netpolicy"
	"github.com/tripod-cluster/tripod/dataplane/netrules"
)

var verdictByAction = map[netpolicy.Action]netrules.Verb{netpolicy.Accept: netrules.Accept, netpolicy.Deny: netrules.Drop, netpolicy.Pass: netrules.Return}

// verdictRule builds a rule with a verdict. Drop rules get a counter.
func verdictRule(comment string, v netrules.Verb, matches ...netrules.Match) netrules.TableRule {
	if v == netrules.Drop {
		matches = append(matches, netrules.Count())
	}
	return netrules.TableRule{Matches: append(matches, netrules.Verdict(v, "")), Comment: comment}
}

// chain caches the rules compiled from a list of policies, until one of the policies changes.
type chain struct {
	sourcePolicies []*netpolicy.Policy
	rules          []netrules.TableRule
	referencedSets map[string]*netrules.Set // the sets that the rules refer to
}

// addChain adds a chain whose rules depend only on the given policies, and returns its name.
func (b *builder) addChain(kind string, policies []string, rules func() []netrules.TableRule) string {
	name := kind + "-" + shortHash(strings.Join(policies, " "))
	if _, ok := b.content.Chains[name]; ok {
		return name
	}
	inputs := make([]*netpolicy.Policy, len(policies))
	for i, policy := range policies {
		inputs[i] = b.state.Policies[policy]
	}
	c := b.planner.chains[name]
	if c == nil || !slices.Equal(c.sourcePolicies, inputs) {
		b.currentChainSets = map[string]*netrules.Set{}
		c = &chain{inputs, rules(), b.currentChainSets}
	}
	b.planner.chains[name], b.content.Chains[name] = c, netrules.TableChain{Rules: c.rules}
	maps.Copy(b.content.Sets, c.referencedSets)
	return name
}

// addPodChain adds the chain shared by all pods with this pod's policies. It returns "" if they do not restrict the
// direction.
func (b *builder) addPodChain(d direction, pod *netpolicy.Pod) string {
	admin, isolated, baseline := b.addTierChain(d, netpolicy.Admin, pod.Cluster), d.isolatingPolicies(pod), []netrules.TableRule(nil)
	defaultDeny := len(isolated) > 0 && !d.toNode
	if !defaultDeny {
		baseline = b.addTierChain(d, netpolicy.Baseline, pod.Cluster)
	}
	if !defaultDeny && len(admin)+len(baseline) == 0 {
		return ""
	}
	return b.addChain("pods/"+d.name, slices.Concat(pod.Cluster, isolated), func() []netrules.TableRule {
		rules := append([]netrules.TableRule{verdictRule("a pod reaches itself", netrules.Accept, netrules.FlowEndsIn(b.planner.Family, "self"))}, admin...)
		for _, a := range b.groupByPorts(d, isolated) {
			rules = append(rules, b.peerGroupRules(d, a, netrules.Accept)...)
		}
		if defaultDeny {
			rules = append(rules, verdictRule("no policy allows it", netrules.Drop))
		}
		return append(rules, baseline...)
	})
}

// addTierChain adds a chain for the ClusterNetworkPolicies of one tier, in which Pass is a return. It returns the rule
// that jumps there, or nil if the policies have no rules.
func (b *builder) addTierChain(d direction, tier netpolicy.Tier, policies []string) []netrules.TableRule {
	var names []string
	for name, p := range b.state.Of(tier, policies) {
		if len(d.rules(p)) > 0 {
			names = append(names, name)
		}
	}
	if len(names) == 0 {
		return nil
	}
	chain := b.addChain(strings.ToLower(string(tier))+"/"+d.name, names, func() []netrules.TableRule {
		rules := []netrules.TableRule{verdictRule("of no connection: no Deny would match it", netrules.Drop, netrules.Untracked())}
		for _, name := range names {
			for i, r := range d.rules(b.state.Policies[name]) {
				g := &peerGroup{ports: r, comment: fmt.Sprintf("%s, rule %d", name, i+1)}
				g.add(r)
				rules = append(rules, b.peerGroupRules(d, g, verdictByAction[r.Action])...)
			}
		}
		return rules
	})
	return []netrules.TableRule{{Matches: []netrules.Match{netrules.Verdict(netrules.Jump, chain)}}}
}

// peerGroupRules returns the rules that apply a verdict to a group's connections.
func (b *builder) peerGroupRules(d direction, g *peerGroup, v netrules.Verb) (out []netrules.TableRule) {
	for _, peer := range b.peerMatches(d, g) {
		for _, port := range b.portMatches(g.ports) {
			out = append(out, verdictRule(g.comment, v, slices.Concat(port, peer)...))
		}
	}
	return out
}

// peerGroup merges the peers of rules that have the same ports.
type peerGroup struct {
	ports          netpolicy.Rule // only the port fields are used
	comment        string         // the policy names, shown by `nft list`
	matchesAnyPeer bool
	peerSetNames   []string // set names
	blocks         []netpolicy.Block
}

func (g *peerGroup) add(r netpolicy.Rule) {
	g.matchesAnyPeer = g.matchesAnyPeer || r.Anyone
	g.blocks = append(g.blocks, r.Blocks...)
	if r.Peers != "" {
		g.peerSetNames = append(g.peerSetNames, r.Peers)
	}
}

// groupByPorts merges the policies' rules into one group per distinct port list.
func (b *builder) groupByPorts(d direction, policies []string) []*peerGroup {
	found := map[string]*peerGroup{}
	for _, policy := range policies {
		pol := b.state.Policies[policy]
		if pol == nil {
			continue
		}
		for _, r := range d.rules(pol) {
			key := ""
			if !r.AnyPort {
				key = fmt.Sprint(r.Ports, r.Named)
			}
			a := found[key]
			if a == nil {
				a = &peerGroup{ports: r, comment: policy}
				found[key] = a
			} else if !strings.HasSuffix(a.comment, policy) && len(a.comment) < netrules.MaxComment {
				a.comment += ", " + policy
			}
			a.add(r)
		}
	}
	out := make([]*peerGroup, 0, len(found))
	for _, key := range slices.Sorted(maps.Keys(found)) {
		a := found[key]
		slices.Sort(a.peerSetNames)
		a.peerSetNames = slices.Compact(a.peerSetNames)
		out = append(out, a)
	}
	return out
}

// peerMatches returns the alternative matches for a connection's remote end.
func (b *builder) peerMatches(d direction, a *peerGroup) (out [][]netrules.Match) {
	if a.matchesAnyPeer {
		return [][]netrules.Match{nil}
	}
	var sets []string
	if len(a.peerSetNames) > maxSetLookups {
		sets = append(sets, b.addUnionSet(a.peerSetNames, b.planner.addrType()))
	} else {
		for _, p := range a.peerSetNames {
			sets = append(sets, b.addUnionSet([]string{p}, b.planner.addrType()))
		}
	}
	if set := b.addRangeSet(a.blocks); set != "" {
		sets = append(sets, set)
	}
	for _, set := range sets {
		out = append(out, []netrules.Match{netrules.FlowSourceIn(b.planner.Family, d.peerConntrackDirection, set)})
	}
	return out
}

// portMatches returns the alternative matches for protocol and port.
func (b *builder) portMatches(r netpolicy.Rule) (out [][]netrules.Match) {
	if r.AnyPort {
		return [][]netrules.Match{nil}
	}
	for _, p := range r.Ports {
		m := []netrules.Match{netrules.FlowProtocol(p.Protocol)}
		if p.First != 0 {
			m = append(m, netrules.ServedPort(p.First, p.Last))
		}
		out = append(out, m)
	}
	for _, n := range r.Named {
		set := b.addUnionSet([]string{n}, b.planner.addrType(), netrules.TypeProtocol, netrules.TypePort)
		for _, proto := range []uint8{netpolicy.TCP, netpolicy.UDP, netpolicy.SCTP} { // nft cannot reload a port match that has no protocol.
			out = append(out, []netrules.Match{netrules.FlowProtocol(proto), netrules.ServedAtIn(b.planner.Family, set)})
		}
	}
	return out
}
